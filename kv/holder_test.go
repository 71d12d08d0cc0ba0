package kv_test

import (
	"context"
	"errors"
	"maps"
	"testing"

	"google.golang.org/protobuf/proto"
	"pgregory.net/rapid"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/internal/devtools/seed/property"
	"github.com/metasrv/metasrv/kv"
	"github.com/metasrv/metasrv/lock"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/raftfsm/memory"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// The end of a holder deletes exactly the keys whose last write named it.
func TestKeysFollowTheirHolders(t *testing.T) {
	type command struct {
		kind    storagepb.CommandKind
		payload proto.Message
	}
	property.Check(t, func(t *rapid.T) {
		n := memory.New(kv.NewApplier(), lock.NewApplier())
		want, open := map[string]uint64{}, map[uint64]bool{0: true}
		runOne := func(wantErr error, of ...command) {
			c := rapid.SampledFrom(of).Draw(t, "command")
			if _, err := n.Propose(context.Background(), state.Proposal{Kind: c.kind, Payload: c.payload}); !errors.Is(err, wantErr) {
				t.Fatalf("got %v, want %v", err, wantErr)
			}
		}
		anyKey := func() []byte { return []byte{rapid.ByteRange('a', 'c').Draw(t, "key")} }
		last := uint64(0)
		openHolder := func() {
			runOne(nil, command{storagepb.CommandKind_COMMAND_KIND_OPEN_HOLDER, &storagepb.OpenHolder{TtlMs: 1000}})
			last++
			open[last] = true
		}
		openHolder()
		openHolder()
		t.Repeat(map[string]func(*rapid.T){
			"put": func(*rapid.T) {
				put := &storagepb.Put{Key: anyKey(), Holder: rapid.SampledFrom([]uint64{last, 0, last - 1, last - 2}).Draw(t, "holder")}
				var wantErr error = metasrv.ErrHolderNotFound
				if open[put.Holder] {
					want[string(put.Key)], wantErr = put.Holder, nil
				}
				runOne(wantErr, command{storagepb.CommandKind_COMMAND_KIND_PUT, put},
					command{storagepb.CommandKind_COMMAND_KIND_BATCH_PUT, &storagepb.BatchPut{Pairs: []*storagepb.KvPair{{Key: put.Key}}, Holder: put.Holder}},
					command{storagepb.CommandKind_COMMAND_KIND_TXN, &storagepb.Txn{Success: []*storagepb.TxnOp{{Op: &storagepb.TxnOp_Put{Put: put}}}}})
			},
			"delete": func(*rapid.T) {
				key := anyKey()
				delete(want, string(key))
				runOne(nil, command{storagepb.CommandKind_COMMAND_KIND_DELETE_RANGE, &storagepb.DeleteRange{Key: key}},
					command{storagepb.CommandKind_COMMAND_KIND_DELETE_RANGE, &storagepb.DeleteRange{Key: key, PrevKv: true}},
					command{storagepb.CommandKind_COMMAND_KIND_BATCH_DELETE, &storagepb.BatchDelete{Keys: [][]byte{key}}})
			},
			"move": func(*rapid.T) {
				from, to := anyKey(), anyKey()
				if holder, ok := want[string(from)]; ok {
					delete(want, string(from))
					want[string(to)] = holder
				}
				runOne(nil, command{storagepb.CommandKind_COMMAND_KIND_MOVE_VALUE, &storagepb.MoveValue{FromKey: from, ToKey: to}})
			},
			"replace the older holder": func(*rapid.T) {
				delete(open, last-1)
				maps.DeleteFunc(want, func(_ string, holder uint64) bool { return !open[holder] })
				runOne(nil, command{storagepb.CommandKind_COMMAND_KIND_CLOSE_HOLDER, &storagepb.CloseHolder{Holder: last - 1}})
				openHolder()
			},
			"": func(*rapid.T) {
				got, unindexed := map[string]uint64{}, 0
				for p := range kv.Scan(n.View(), kv.Range{End: []byte{0}}) {
					got[string(p.Key)], unindexed = p.Holder, unindexed+int(min(p.Holder, 1))
				}
				for range n.View().Ascend("holder_key/", "holder_key0") {
					unindexed--
				}
				if !maps.Equal(got, want) || unindexed != 0 {
					t.Fatalf("got %v, want %v; the index lacks %d entries", got, want, unindexed)
				}
			},
		})
	})
}
