package replicated

import (
	"cmp"
	"sync"
	"time"

	"google.golang.org/grpc/status"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client"
	datanodepb "github.com/metasrv/metasrv/proto/metasrv/datanode/v1"
)

// errClockDiffers ends a write that can't be retried safely. The write may still take effect.
var errClockDiffers = &metasrv.Error{Kind: metasrv.KindFailedPrecondition, Reason: "CLOCK_DIFFERS"}

// nodeClocks has how far the clocks of datanodes are ahead, in milliseconds. It learns that from
// refusals, so the clock of a frontend need not be right.
type nodeClocks struct {
	mu    sync.Mutex
	ahead map[uint64]int64
}

// writeStamps makes the began_ms for the attempts of one write.
type writeStamps struct {
	clocks *nodeClocks
	began  time.Time
	// unanswered has the stamp of each node at which an attempt may still arrive.
	unanswered map[uint64]int64
}

func (s *writeStamps) next(node uint64) int64 {
	if stamp, ok := s.unanswered[node]; ok {
		return stamp
	}
	s.clocks.mu.Lock()
	defer s.clocks.mu.Unlock()
	return time.Now().Add(-time.Since(s.began)).UnixMilli() + s.clocks.ahead[node] // the wall clock may have jumped
}

// check records the outcome of an attempt, and returns its error.
func (s *writeStamps) check(request *datanodepb.WriteRequest, err error) error {
	if err == nil {
		return nil
	}
	node := request.GetRoute().GetNodeId()
	for _, detail := range status.Convert(err).Details() {
		if reading, ok := detail.(*datanodepb.ClockReading); ok {
			return cmp.Or(s.correct(node, reading.GetUnixMs()), err)
		}
	}
	if client.Reason(err) == "" { // the datanode has not responded
		if s.unanswered == nil {
			s.unanswered = map[uint64]int64{}
		}
		s.unanswered[node] = request.GetBeganMs()
	}
	return err
}

// correct records a node's clock. It returns an error if an attempt with a stamp from the future
// may still arrive there, because the node would take it for longer than it knows the write's id.
func (s *writeStamps) correct(node uint64, nowMs int64) error {
	s.clocks.mu.Lock()
	defer s.clocks.mu.Unlock()
	if s.clocks.ahead == nil {
		s.clocks.ahead = map[uint64]int64{}
	}
	s.clocks.ahead[node] = nowMs - time.Now().UnixMilli()
	if s.unanswered[node] > nowMs {
		return errClockDiffers.With("the write may have taken effect, and is not retried, because the clock of node %d is far behind this one", node)
	}
	delete(s.unanswered, node)
	return nil
}
