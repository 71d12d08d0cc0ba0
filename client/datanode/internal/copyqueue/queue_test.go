package copyqueue

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/metasrv/metasrv"
)

// fixture runs each copy until end is called for its replica.
type fixture struct {
	*Queue
	t     *testing.T
	limit atomic.Int64
	ranks [10]atomic.Int64
	ends  map[metasrv.ReplicaID]context.CancelFunc
}

func simulate(t *testing.T, limit int64, test func(*fixture)) {
	synctest.Test(t, func(t *testing.T) {
		f := &fixture{t: t, ends: map[metasrv.ReplicaID]context.CancelFunc{}}
		f.limit.Store(limit)
		f.Queue = New(func() int { return int(f.limit.Load()) })
		test(f)
	})
}

func (f *fixture) copyOf(kind Kind, id metasrv.ReplicaID, bytes int64) Copy {
	return Copy{Kind: kind, Replica: id, Bytes: bytes, Rank: func() int { return int(f.ranks[id].Load()) }}
}

func (f *fixture) begin(kind Kind, id metasrv.ReplicaID, bytes int64) {
	ctx, end := context.WithCancel(f.t.Context())
	f.ends[id] = end
	go func() {
		if release, err := f.Acquire(ctx, f.copyOf(kind, id, bytes), Forever); err == nil {
			<-ctx.Done()
			release()
		}
	}()
	synctest.Wait()
}

func (f *fixture) wantRunning(want ...metasrv.ReplicaID) {
	f.t.Helper()
	synctest.Wait()
	_, running := f.Copies()
	var got []metasrv.ReplicaID
	for _, c := range running {
		got = append(got, c.Replica)
	}
	if !slices.Equal(got, want) {
		f.t.Errorf("%v run, want %v", got, want)
	}
}

func TestLowestRankGoesFirst(t *testing.T) {
	simulate(t, 1, func(f *fixture) {
		f.ranks[4].Store(-1)
		for id := range metasrv.ReplicaID(6) {
			f.begin(Incoming, id, 0)
		}
		f.ends[1]() // it leaves while it waits
		f.ends[0]()
		f.wantRunning(4)
		f.ranks[5].Store(-1)
		f.limit.Store(3)
		f.Refresh()
		f.wantRunning(4, 5, 2)
	})
}

func TestOneOutgoingSnapshotAlwaysRuns(t *testing.T) {
	simulate(t, 2, func(f *fixture) {
		f.begin(Incoming, 1, 0)
		f.begin(Incoming, 2, 0)
		f.begin(Outgoing, 3, 0)
		f.begin(Outgoing, 4, 0)
		f.begin(Incoming, 5, 0)
		f.wantRunning(1, 2, 3)
		f.ends[1]()
		f.wantRunning(2, 3)
		f.ends[2]()
		f.wantRunning(3, 4)
	})
}

func TestEntriesWaitOnlyForMemory(t *testing.T) {
	simulate(t, 1, func(f *fixture) {
		f.begin(Incoming, 1, 0)
		f.begin(Incoming, 2, 0)
		f.begin(Entries, 3, MaxEntryBytes/2)
		f.begin(Entries, 4, 2*MaxEntryBytes)
		f.begin(Entries, 5, 1)
		f.wantRunning(1, 3)
		f.ends[3]()
		f.wantRunning(1, 4)
	})
}

func TestCopyWithoutPatienceLeavesNoTrace(t *testing.T) {
	simulate(t, 1, func(f *fixture) {
		f.begin(Incoming, 1, 0)
		_, err := f.Acquire(f.t.Context(), f.copyOf(Incoming, 2, 0), 0)
		if waiting, _ := f.Copies(); !errors.Is(err, metasrv.ErrNotReady) || len(waiting) > 0 {
			f.t.Errorf("got %v, and %v wait", err, waiting)
		}
	})
}
