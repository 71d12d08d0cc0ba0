package replicated

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/metasrv/metasrv/client/datanode"
	datanodepb "github.com/metasrv/metasrv/proto/metasrv/datanode/v1"
)

// newBatch returns a pipelined request of epoch 1 with one entry.
func newBatch(seq, incarnation uint64) *datanodepb.AppendRequest {
	return &datanodepb.AppendRequest{
		Route:         &datanode.Route{LeaderEpoch: 1, FollowerIncarnation: incarnation},
		PreviousEpoch: min(1, seq-1), PreviousSequence: seq - 1, Entries: []*datanodepb.Entry{{Epoch: 1}},
	}
}

// newPipelinedFollower returns a replica that has followed entry 1, and has the given batches.
func newPipelinedFollower(t *testing.T, batches ...*datanodepb.AppendRequest) *replica {
	t.Helper()
	n := newLocalNode(t, countersProgram(1<<20))
	r := n.replica(1)
	_, err := r.receiveInOrder(newBatch(1, 0))
	n.must(err)
	for _, b := range batches {
		r.reorder.add(b)
	}
	return r
}

func TestFollowerStoresWaitingBatchesTogether(t *testing.T) {
	first := newBatch(2, 7)
	r := newPipelinedFollower(t, newBatch(4, 7), newBatch(6, 7), first, newBatch(3, 7), newBatch(5, 8))
	resp, err := r.receiveInOrder(first)
	if err != nil {
		t.Fatal(err)
	}
	if got := resp.GetAck().GetLogSequence(); got != 4 {
		t.Errorf("the log ends at %d, want 4: entry 5 is for another process", got)
	}
}

// The leader may have gone back to an old disk, and have other entries in these positions.
func TestExclusiveRequestEndsWaitingBatches(t *testing.T) {
	stale := newBatch(3, 7)
	r := newPipelinedFollower(t, stale)
	if _, err := r.receiveInOrder(newBatch(2, 0)); err != nil {
		t.Fatal(err)
	}
	if _, err := r.receiveInOrder(stale); !errors.Is(err, errPipelineClosed) {
		t.Errorf("got %v, and the log ends at %v", err, r.LogEnd())
	}
}

// A large batch can take minutes on a slow link, and a failure of the next one would cancel it.
func TestBatchWaitsForASlowEarlierOne(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		first, second := newBatch(2, 7), newBatch(3, 7)
		r := newPipelinedFollower(t, first, second)
		r.s.stopped = t.Context()
		time.AfterFunc(sendTimeout-time.Second, func() { _, _ = r.receiveInOrder(first) })
		if err := r.awaitEarlierBatches(t.Context(), second); err != nil {
			t.Error(err)
		}
	})
}
