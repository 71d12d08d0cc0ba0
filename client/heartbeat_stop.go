package client

import (
	"cmp"
	"context"
	"errors"
	"time"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// PrepareStop asks metasrv to move the node's region leaders to other nodes, and to take its
// followers out of the in-sync sets. The node must keep serving, and Run must keep running, until
// PrepareStop returns. Then the process must end.
//
// PrepareStop returns nil when metasrv can hand over nothing more. It returns an error if ctx is
// done, or if metasrv is silent for three heartbeat intervals.
func (t *HeartbeatTask) PrepareStop(ctx context.Context) error {
	if t.cfg.Keeper == nil || t.Incarnation() == 0 {
		return nil
	}
	t.cfg.Keeper.stopping.Store(true)
	for !t.mayStop.Load() {
		if time.Since(t.startedAt)-time.Duration(t.lastResponse.Load()) > streamTimeoutIntervals*t.currentInterval() {
			return errors.New("metasrv doesn't respond")
		}
		t.Beat()
		if !sleepContext(ctx, 10*time.Millisecond) {
			return cmp.Or(ctx.Err(), context.DeadlineExceeded)
		}
	}
	return nil
}

// handleStopResponse notes whether response lets the node stop. Earlier releases always do.
func (s *heartbeatStream) handleStopResponse(response *metasrvpb.HeartbeatResponse) {
	s.task.lastResponse.Store(int64(time.Since(s.task.startedAt)))
	if first := s.stopSequence.Load(); first != 0 && response.GetSequence() >= first && !response.GetHandingOver() {
		s.task.mayStop.Store(true)
	}
}
