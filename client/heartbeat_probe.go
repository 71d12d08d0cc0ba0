package client

import (
	"context"
	"slices"
	"time"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// This file detects a leader change while the heartbeat stream hangs on a paused or partitioned
// metasrv leader. The stream timeout is about as long as a lease, so waiting for it could cost the
// node its lease. The node therefore asks other members for the leader before the timeout. It
// reconnects only if they report a different leader.
//
// Unlike the checks of leader_check.go, these requests name the node. They show the other members
// that the node can't reach the metasrv leader.

// halfIntervalsBeforeLeaderCheck is how long a stream may be silent before the node asks other
// members who leads. The unit is half a heartbeat interval.
const halfIntervalsBeforeLeaderCheck = 3

// recordResponse sets the time of the last response to now.
func (s *heartbeatStream) recordResponse() { s.lastResponse.Store(int64(time.Since(s.task.startedAt))) }

// sinceLastResponse returns the time since the last response.
func (s *heartbeatStream) sinceLastResponse() time.Duration {
	return time.Since(s.task.startedAt) - time.Duration(s.lastResponse.Load())
}

// watchForLeaderChange polls other members for the metasrv leader whenever the stream is
// unresponsive. It cancels the stream if the leader has changed.
func (s *heartbeatStream) watchForLeaderChange(ctx context.Context, end context.CancelCauseFunc) {
	timer := time.NewTimer(s.task.currentInterval() * halfIntervalsBeforeLeaderCheck / 2)
	defer timer.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-timer.C:
		}
		half := s.task.currentInterval() / 2
		if due := halfIntervalsBeforeLeaderCheck*half - s.sinceLastResponse(); due > 0 {
			timer.Reset(due)
			continue
		}
		if leader := s.task.askForLeader(ctx, s.member, half); leader != "" && leader != s.member {
			s.task.logger.Info("the member doesn't respond, and another one leads", "member", s.member, "leader", leader)
			end(&leaderChangedError{leader})
			return
		}
		timer.Reset(half)
	}
}

// askForLeader asks one member for the metasrv leader's address, skipping the member at the given
// address. It returns "" on an error or a timeout, or if no leader is known.
func (t *HeartbeatTask) askForLeader(ctx context.Context, except string, limit time.Duration) string {
	member := t.client.members.nextAddrExcept(except)
	if member == except {
		return ""
	}
	leader, _ := t.askMemberForLeader(ctx, member, limit) // on error, leader is ""
	return leader
}

// askMemberForLeader asks member for the metasrv leader's address, which is "" if member knows no
// leader.
func (t *HeartbeatTask) askMemberForLeader(ctx context.Context, member string, limit time.Duration) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	response, err := t.client.askLeader(ctx, member, &metasrvpb.RequestHeader{MemberId: t.cfg.Peer.GetId(), ClusterId: t.ClusterID()})
	return response.GetLeader().GetAddr(), err
}

// probePeriod is the interval between probes of an unreachable member.
const probePeriod = 10 * time.Second

// probeUnreachable periodically probes each unreachable member until it responds or ctx is done. A
// metasrv leader steps down if nodes can't reach it. From these probes, the former leader learns
// that it is reachable again.
func (t *HeartbeatTask) probeUnreachable(ctx context.Context) {
	for sleepContext(ctx, probePeriod) {
		t.mu.Lock()
		lost := t.unreachable
		t.unreachable = nil
		t.mu.Unlock()
		for _, member := range lost {
			if _, err := t.askMemberForLeader(ctx, member, t.client.cfg.AttemptTimeout); err != nil && t.client.members.isKnown(member) {
				t.markUnreachable(member)
			}
		}
	}
}

// markUnreachable adds member to the addresses that probeUnreachable probes.
func (t *HeartbeatTask) markUnreachable(member string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if !slices.Contains(t.unreachable, member) {
		t.unreachable = append(t.unreachable, member)
	}
}
