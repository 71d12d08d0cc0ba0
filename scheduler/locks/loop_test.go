package locks

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/lock"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/scheduler/internal/clustertest"
	"github.com/metasrv/metasrv/scheduler/internal/termtest"
)

const ttl = 10 * time.Second

// cluster is a cluster whose leader time the test advances.
type cluster struct {
	*clustertest.Cluster
	*testing.T
}

// open opens a holder, and returns its id.
func (c cluster) open() uint64 {
	c.Helper()
	var result storagepb.HolderResult
	command := &storagepb.OpenHolder{TtlMs: uint64(ttl.Milliseconds())}
	if err := c.MustPropose(storagepb.CommandKind_COMMAND_KIND_OPEN_HOLDER, command).Decode(&result); err != nil {
		c.Fatal(err)
	}
	return result.Holder
}

// advance advances leader time, and gives the loop time to react.
func (c cluster) advance(d time.Duration) {
	c.Advance(d)
	time.Sleep(2 * Period)
	synctest.Wait()
}

func (c cluster) want(when string, holder uint64, there bool) {
	c.Helper()
	if _, err := lock.Holder(c.View(), holder); (err == nil) != there || err != nil && !errors.Is(err, metasrv.ErrHolderNotFound) {
		c.Errorf("%s, holder %d: %v, want it there: %t", when, holder, err, there)
	}
}

// run runs the loop of a new term until the returned function is called.
func (c cluster) run(number uint64) (l *Loop, end func()) {
	c.SetTerm(number)
	l = New(termtest.Begin(c, c, number))
	end = termtest.Run(l.Term, l.Run)
	synctest.Wait()
	return l, end
}

// A holder must expire one time to live after its latest renewal, even if the log refused the
// renewal. Silence before the term must not count, because nobody could renew a holder then.
func TestSilentHoldersExpire(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := cluster{clustertest.New(t), t}
		early := c.open()
		c.advance(2 * ttl)
		l, end := c.run(2)
		renewed, refused, silent := c.open(), c.open(), c.open()
		c.advance(ttl)
		c.want("after a time to live", early, true)
		c.MustPropose(storagepb.CommandKind_COMMAND_KIND_KEEP_HOLDER, &storagepb.KeepHolder{Holder: renewed})
		if !l.Renewals.RenewInMemory(c.View(), refused, c.Now()) {
			t.Error("a refused renewal doesn't count")
		}
		c.advance(time.Second)
		c.want("without a renewal", early, false)
		c.want("without a renewal", silent, false)
		c.want("after a renewal", renewed, true)
		c.want("after a refused renewal", refused, true)
		end()
		c.advance(2 * ttl)
		c.want("without a metasrv leader", renewed, true)
	})
}

func TestReadDelayPostponesExpiry(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := cluster{clustertest.New(t), t}
		l := New(termtest.Begin(t, c, 1))
		l.ReadDelay = func() time.Duration { return time.Second }
		defer termtest.Run(l.Term, l.Run)()
		synctest.Wait()
		holder := c.open()
		c.advance(ttl + time.Second)
		c.want("while its renewal may be waiting", holder, true)
		c.advance(2 * time.Second)
		c.want("later", holder, false)
	})
}
