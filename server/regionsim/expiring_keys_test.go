package regionsim

import (
	"bytes"
	"errors"
	"testing"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// pairs returns all pairs of Store.
func (c *scenario) pairs() []*metasrvpb.KeyValue {
	return must(c.operator.Store().Range(c.ctx, &metasrvpb.RangeRequest{RangeEnd: []byte{0}}))(c).GetKvs()
}

func TestKeysExpireWithTheirHolder(t *testing.T) {
	runScenario(t, 0, noRepairs, func(t *testing.T, c *scenario) {
		owner := must(client.New(c.clientConfig(c.net.Host(operatorHost))))(c)
		defer owner.Close()
		h, store := must(owner.OpenHolder(c.ctx, client.HolderConfig{TTL: 3 * time.Second}))(c), c.operator.Store()
		must(0, h.Put(c.ctx, "a", bytes.Repeat([]byte("large values have their own codec"), 4096)))(c)
		must(store.Txn(c.ctx, &metasrvpb.TxnRequest{
			Compare: []*metasrvpb.Compare{client.HeldBy("a", h)}, Success: []*metasrvpb.TxnOp{must(h.OpPut("b", nil))(c)},
		}))(c)
		must(store.BatchPut(c.ctx, &metasrvpb.BatchPutRequest{Kvs: []*metasrvpb.KeyValue{{Key: []byte("c")}, {Key: []byte("kept")}}, Holder: h.ID()}))(c)
		must(store.CompareAndPut(c.ctx, &metasrvpb.CompareAndPutRequest{Key: []byte("d"), Holder: h.ID()}))(c)
		last := must(store.Put(c.ctx, &metasrvpb.PutRequest{Key: []byte("kept")}))(c).GetHeader().GetRevision()
		c.changeLeader()
		time.Sleep(10 * time.Second)
		if got := c.pairs(); len(got) != 5 || got[0].GetHolder() != h.ID() || got[4].Holder != nil {
			t.Fatalf("there are %d keys, or they have wrong holders", len(got))
		}

		owner.Close()
		c.eventually("the keys are deleted", func() bool { return len(c.pairs()) == 1 })
		var events []*metasrvpb.WatchEvent
		_ = c.operator.WatchStore(c.ctx, &metasrvpb.WatchRequest{RangeEnd: []byte{0}, StartRevision: last + 1, PrevKv: true}, func(u client.Update[*metasrvpb.WatchEvent]) error {
			if events = u.Events; len(events) > 0 {
				return errors.New("enough")
			}
			return nil
		})
		if len(events) != 4 {
			t.Fatalf("the update has %d events", len(events))
		}
		for _, e := range events {
			if e.Type != metasrvpb.WatchEvent_TYPE_DELETE || e.Kv.ModRevision != events[0].Kv.ModRevision || e.PrevKv.GetHolder() != h.ID() {
				t.Errorf("got %s of %v, with the holder %d", e.Type, e.Kv, e.PrevKv.GetHolder())
			}
		}
	})
}

func TestRestoreDeletesTheKeysOfHolders(t *testing.T) {
	runScenario(t, 0, noRepairs, func(t *testing.T, c *scenario) {
		h := must(c.operator.OpenHolder(c.ctx, client.HolderConfig{TTL: time.Hour}))(c)
		must(0, h.Put(c.ctx, "held", nil))(c)
		must(c.operator.Store().Put(c.ctx, &metasrvpb.PutRequest{Key: []byte("kept")}))(c)
		c.restoreFrom(c.backUp())
		if got := c.pairs(); len(got) != 1 || string(got[0].Key) != "kept" {
			t.Errorf("the keys are %v", got)
		}
	})
}

func TestKeysExpireOnlyAfterTheUpgrade(t *testing.T) {
	problemsOf(t, &schedule{latency: time.Millisecond, timeouts: noRepairs, version: 3}, 0, func(t *testing.T, c *scenario) {
		h := must(c.operator.OpenHolder(c.ctx, client.HolderConfig{}))(c)
		if err := h.CheckKeys(); !errors.Is(err, metasrv.ErrClusterVersion) {
			t.Errorf("before the upgrade: %v", err)
		}
		(&fault{cluster: c.cluster}).upgrade()
		c.eventually("the same holder can have keys", func() bool { return h.Put(c.ctx, "k", nil) == nil })
	})
}
