package client

import (
	"context"
	"slices"
	"time"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// A metasrv leader that is paused or partitioned does not respond, while another member may lead
// already. Waiting until the stream counts as broken takes about as long as a lease. So the node
// asks other members earlier for the metasrv leader, and switches to it. A leader that is only slow
// keeps its nodes, because the other members still name it.

// askOthersAfter is the number of half heartbeat intervals without a response after which the node
// asks other members.
const askOthersAfter = 3

// otherLeaderError ends the stream to a silent member when another member leads.
type otherLeaderError struct{ leader string }

func (e *otherLeaderError) Error() string {
	return "the member doesn't respond, and the metasrv leader is now " + e.leader
}

// recordResponse records that a response has arrived.
func (s *heartbeatStream) recordResponse() { s.lastResponse.Store(int64(time.Since(s.task.began))) }

// silence returns the time since the last response.
func (s *heartbeatStream) silence() time.Duration {
	return time.Since(s.task.began) - time.Duration(s.lastResponse.Load())
}

// checkSilence asks other members for the metasrv leader while the stream's member is silent. It
// ends the stream if another member leads.
func (s *heartbeatStream) checkSilence(ctx context.Context, end context.CancelCauseFunc) {
	timer := time.NewTimer(s.task.currentInterval() * askOthersAfter / 2)
	defer timer.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-timer.C:
		}
		half := s.task.currentInterval() / 2
		if due := askOthersAfter*half - s.silence(); due > 0 {
			timer.Reset(due)
			continue
		}
		if leader := s.task.askForLeader(ctx, s.member, half); leader != "" && leader != s.member {
			s.task.logger.Info("the member doesn't respond, and another one leads", "member", s.member, "leader", leader)
			end(&otherLeaderError{leader})
			return
		}
		timer.Reset(half)
	}
}

// askForLeader asks the next member who leads. It skips the member except. It returns "" if the
// member names no leader within limit.
func (t *HeartbeatTask) askForLeader(ctx context.Context, except string, limit time.Duration) string {
	member := t.client.members.rotate(except)
	if member == except {
		return ""
	}
	leader, _ := t.askMember(ctx, member, limit) // an error is the same as a member that knows no leader
	return leader
}

// askMember returns the address of the metasrv leader that a member names, or "" if it knows none.
func (t *HeartbeatTask) askMember(ctx context.Context, member string, limit time.Duration) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	cc, release, err := t.client.conns.use(member)
	if err != nil {
		return "", err
	}
	defer release()
	response, err := metasrvpb.NewHeartbeatClient(cc).AskLeader(ctx, &metasrvpb.AskLeaderRequest{
		Header: &metasrvpb.RequestHeader{MemberId: t.cfg.Peer.GetId(), ClusterId: t.ClusterID()},
	})
	return response.GetLeader().GetAddr(), err
}

// probePeriod is the time between two attempts to reach a member that was silent.
const probePeriod = 10 * time.Second

// probeUnreachable calls the members that the node failed to reach, until each responds or ctx
// ends. A leader that stepped down because nodes couldn't reach it learns from the call that it is
// reachable again.
func (t *HeartbeatTask) probeUnreachable(ctx context.Context) {
	for pause(ctx, probePeriod) {
		t.mu.Lock()
		lost := t.unreachable
		t.unreachable = nil
		t.mu.Unlock()
		for _, member := range lost {
			if _, err := t.askMember(ctx, member, t.client.cfg.AttemptTimeout); err != nil && t.client.members.isKnown(member) {
				t.markUnreachable(member)
			}
		}
	}
}

// markUnreachable records that the node failed to reach a member with its heartbeats.
func (t *HeartbeatTask) markUnreachable(member string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if !slices.Contains(t.unreachable, member) {
		t.unreachable = append(t.unreachable, member)
	}
}
