package datanode_test

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	tsdbpb "github.com/metasrv/metasrv/examples/tsdb/proto/tsdb/v1"
)

// emptyRecordFollower has the leader's first record, and takes only an empty one after it.
type emptyRecordFollower struct {
	copyReceiver
	// isReleased makes it refuse that record.
	isReleased bool
	end        atomic.Pointer[tsdbpb.Position]
}

func (f *emptyRecordFollower) Replicate(_ context.Context, request *tsdbpb.ReplicateRequest) (*tsdbpb.ReplicateResponse, error) {
	matched := request.GetPrevious().GetSeq() <= f.end.Load().GetSeq()
	for _, record := range request.GetRecords() {
		if f.isReleased {
			return nil, status.Error(codes.InvalidArgument, "rows is empty")
		}
		f.end.Store(&tsdbpb.Position{Epoch: record.GetEpoch(), Seq: record.GetSeq()})
	}
	return &tsdbpb.ReplicateResponse{Matched: matched, Hint: f.end.Load(), End: f.end.Load(), ReadsEmptyRecords: !f.isReleased}, nil
}

// retryIn makes a write in epoch 3, and retries it twice in the given epoch. The region gets the
// follower before or after that.
func retryIn(t *testing.T, epoch uint64, follower *emptyRecordFollower, joinsLater bool) {
	m := startMetasrv(t)
	n := startAll(t, m, 1)[0]
	createAll(t, schema("host", "t"), n)
	n.mustWrite(t, "first", row(1, 1))
	server := grpc.NewServer()
	tsdbpb.RegisterDatanodeServer(server, follower)
	config := regionConfig(epoch, 6, 10, 11)
	config.Replicas[1].Peer.Addr = serve(t, server)
	if joinsLater {
		m.tell(1, promote(regionConfig(epoch, 5, 10)))
	} else {
		m.tell(1, promote(config))
	}
	time.Sleep(2 * time.Second)
	retry := &tsdbpb.WriteRequest{Route: route(0), WriteId: []byte("first"), Rows: rows(t, row(1, 1))}
	retry.Route.LeaderEpoch = epoch
	for range 2 {
		eventually(t, "the retry", func() bool {
			response, _ := n.Write(t.Context(), retry)
			return response.GetRepeatedWrite()
		})
	}
	m.tell(1, promote(config))
	time.Sleep(2 * time.Second)
}

func TestRetryAfterASkippedEpochGetsAnEmptyRecord(t *testing.T) {
	for name, c := range map[string]struct {
		epoch                  uint64
		isReleased, joinsLater bool
		records                uint64
		copies                 int
	}{
		"next epoch":              {epoch: 4, records: 1},
		"skipped epoch":           {epoch: 5, records: 2},
		"released follower":       {epoch: 5, isReleased: true, records: 1},
		"later released follower": {epoch: 5, isReleased: true, joinsLater: true, records: 1, copies: 1},
	} {
		t.Run(name, func(t *testing.T) {
			simulated(t, func(t *testing.T) {
				follower := &emptyRecordFollower{isReleased: c.isReleased}
				follower.files = make(chan []byte, 1)
				follower.end.Store(&tsdbpb.Position{Epoch: 3, Seq: 1})
				retryIn(t, c.epoch, follower, c.joinsLater)
				if records := follower.end.Load().GetSeq(); records != c.records || len(follower.files) != c.copies {
					t.Errorf("the follower has %d records and has got %d copies, want %d and %d", records, len(follower.files), c.records, c.copies)
				}
			})
		})
	}
}
