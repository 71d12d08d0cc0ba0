package client

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// frontendStopTimeout limits PrepareStop for a frontend.
const frontendStopTimeout = 2 * time.Second

// PrepareStop asks metasrv to move the node's region leaders to other nodes, and to take its
// followers out of the in-sync sets. The node must keep serving, and Run must keep running, until
// PrepareStop returns. Then the process must end.
//
// PrepareStop returns nil when metasrv can hand over nothing more. It returns an error if ctx is
// done, or if metasrv is silent for three heartbeat intervals. If ctx has a deadline, it waits out
// such a silence while any member runs, because the next metasrv leader finishes the handover.
//
// For a frontend, PrepareStop only tells metasrv that the stop is intended. It returns nil within
// two seconds.
func (t *HeartbeatTask) PrepareStop(ctx context.Context) error {
	// Earlier releases send no time, and take the stop of a frontend for a protocol error.
	if t.cfg.NodeInfo.GetRole() == metasrvpb.NodeRole_NODE_ROLE_FRONTEND && t.serverSendsTime.Load() {
		limited, cancel := context.WithTimeout(ctx, frontendStopTimeout)
		defer cancel()
		_ = t.awaitStopResponse(limited) // at worst, the event log has a warning
		return nil
	}
	if t.cfg.Keeper == nil || t.Incarnation() == 0 {
		return nil
	}
	t.cfg.Keeper.stopping.Store(true)
	return t.awaitStopResponse(ctx)
}

// awaitStopResponse announces the stop in frequent heartbeats until a response allows it.
func (t *HeartbeatTask) awaitStopResponse(ctx context.Context) error {
	t.stopping.Store(true)
	var watch sync.WaitGroup
	defer watch.Wait()
	waiting, giveUp := context.WithCancelCause(ctx)
	defer giveUp(nil)
	watch.Go(func() {
		for !t.isMetasrvGone(waiting) {
			if !sleepContext(waiting, t.currentInterval()/4) {
				return
			}
		}
		giveUp(errors.New("metasrv doesn't respond"))
	})
	for !t.mayStop.Load() {
		t.Beat()
		if !sleepContext(waiting, 10*time.Millisecond) {
			return cmp.Or(ctx.Err(), context.Cause(waiting), context.DeadlineExceeded)
		}
	}
	return nil
}

// isMetasrvGone reports whether a stopping node can expect no further response.
func (t *HeartbeatTask) isMetasrvGone(ctx context.Context) bool {
	if time.Since(t.startedAt)-time.Duration(t.lastResponse.Load()) <= streamTimeoutIntervals*t.currentInterval() {
		return false
	}
	if _, limited := ctx.Deadline(); !limited || !t.running.Load() {
		return true
	}
	var asking sync.WaitGroup
	var anyRuns atomic.Bool
	for _, member := range t.client.members.allAddrs() {
		asking.Go(func() {
			// The limit outlasts a dial, so an address without a machine doesn't count as slow.
			if _, err := t.askMemberForLeader(ctx, member, 2*t.client.cfg.AttemptTimeout); memberMayRun(err) {
				anyRuns.Store(true)
			}
		})
	}
	asking.Wait()
	return !anyRuns.Load()
}

// memberMayRun reports whether the outcome of a call fits a member that runs, however slowly. The
// kernel accepts connections even for a process that gets no processor time.
func memberMayRun(err error) bool {
	if status.Code(err) != codes.Unavailable {
		return err == nil || classifyError(err).action != giveUp
	}
	// gRPC has the cause only in the text. A proxy without a backend accepts and then closes.
	gone := []string{"while dialing", "name resolver error", "EOF", "connection reset", "broken pipe"}
	return !slices.ContainsFunc(gone, func(text string) bool { return strings.Contains(err.Error(), text) })
}

// handleStopResponse notes whether response lets the node stop. Earlier releases always do.
func (s *heartbeatStream) handleStopResponse(response *metasrvpb.HeartbeatResponse) {
	s.task.lastResponse.Store(int64(time.Since(s.task.startedAt)))
	if first := s.stopSequence.Load(); first != 0 && response.GetSequence() >= first && !response.GetHandingOver() {
		s.task.mayStop.Store(true)
	}
}
