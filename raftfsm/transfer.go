package raftfsm

import (
	"context"
	"log/slog"
	"time"

	"github.com/hashicorp/raft"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/internal/sleep"
	"github.com/metasrv/metasrv/raftfsm/internal/fsm"
)

const (
	// transferPollInterval is the time between two checks of a leadership transfer.
	transferPollInterval = 20 * time.Millisecond
	// newLeaderWaitTimeout is how long a member waits for a new leader after handing over. An
	// election takes seconds at most, but may never finish without a quorum.
	newLeaderWaitTimeout = 10 * time.Second
)

// leaderTransfer chooses a successor, and transfers the leadership to it.
type leaderTransfer struct {
	id       string
	timing   Timing
	log      *slog.Logger
	applied  *fsm.AppliedState
	writes   *writeLatencyTracker
	life     *lifecycle
	group    *raftGroup
	peers    *peerClient
	monitor  *memberMonitor
	links    *linkMonitor
	leader   *leaderState
	steering *leaderSteering
	backoff  *electionBackoff
}

// handOver transfers the leadership to member id, or to the best voter if id is empty. It returns
// once this member has stopped acting as leader.
func (lt *leaderTransfer) handOver(ctx context.Context, c *membershipTx, id string) error {
	term := lt.group.raft.CurrentTerm()
	if err := lt.transferToMember(ctx, c, id); err != nil {
		return err
	}
	// Wait until lt.leader reports the end of the term, which happens shortly after raft steps
	// down.
	for l, leads := lt.leader.current(); leads && l.Term <= term && ctx.Err() == nil; l, leads = lt.leader.current() {
		sleep.For(ctx, transferPollInterval)
	}
	return nil
}

// transferToMember transfers the leadership to member id, or to the best voter if id is empty.
func (lt *leaderTransfer) transferToMember(ctx context.Context, c *membershipTx, id string) error {
	if id == "" {
		return lt.transferToBestVoter(ctx)
	}
	s, missing := c.member(id)
	switch {
	case missing != nil:
		return missing
	case !isVoter(s):
		return metasrv.ErrNotTransferred.With("member %s does not vote. Promote it first", id)
	case lt.peers.fetchClusterInfo(ctx, string(s.Address)).GetMemberId() != id:
		return metasrv.ErrNotTransferred.With("member %s does not answer at %s", id, s.Address)
	}
	if err := lt.transferWhenReady(ctx, s); err != nil {
		return lt.errNotTransferred(err)
	}
	return nil
}

func (lt *leaderTransfer) errNotTransferred(cause error) error {
	return metasrv.ErrNotTransferred.With("member %s is still the metasrv leader: %v", lt.id, cause)
}

// awaitSuccessor waits for the next metasrv leader after this member has handed over in term, and
// returns its id. It fails if this member is re-elected, which happens if the target crashes or
// loses the election.
func (lt *leaderTransfer) awaitSuccessor(ctx context.Context, term uint64) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, newLeaderWaitTimeout)
	defer cancel()
	for ctx.Err() == nil {
		if _, leader := lt.group.raft.LeaderWithID(); leader != "" && string(leader) != lt.id {
			return string(leader), nil
		}
		if now := lt.group.raft.CurrentTerm(); now > term && lt.group.raft.State() == raft.Leader {
			return "", metasrv.ErrNotTransferred.With("member %s handed over the metasrv leadership, but was elected again, in term %d", lt.id, now)
		}
		sleep.For(ctx, transferPollInterval)
	}
	return "", metasrv.ErrNotTransferred.With("member %s handed over the metasrv leadership, but no other member has taken over yet", lt.id)
}

const (
	// resignTimeout limits how long Resign waits for the successor. An election takes
	// milliseconds, or a few election timeouts.
	resignTimeout = 2 * time.Second
	// resignPollInterval is the time between two checks for a successor.
	resignPollInterval = time.Millisecond
)

// resignAndWait implements Node.Resign.
func (lt *leaderTransfer) resignAndWait(ctx context.Context) {
	if lt.life.err() != nil || lt.group.raft.State() != raft.Leader {
		return
	}
	lt.resign(ctx)
	ctx, cancel := context.WithTimeout(ctx, resignTimeout)
	defer cancel()
	for ctx.Err() == nil && lt.group.raft.State() != raft.Leader && !lt.hasSuccessor() {
		sleep.For(ctx, resignPollInterval)
	}
}

// hasSuccessor reports whether another member leads and this member has applied the first entry of
// the new term.
func (lt *leaderTransfer) hasSuccessor() bool {
	_, leader := lt.group.raft.LeaderWithID()
	return leader != "" && string(leader) != lt.id && lt.applied.Position().Term >= lt.group.raft.CurrentTerm()
}

// resign hands the leadership over if this member leads, so that the cluster need not wait for an
// election timeout.
func (lt *leaderTransfer) resign(ctx context.Context) {
	if ctx.Err() != nil || lt.life.err() != nil || lt.group.raft.State() != raft.Leader || len(lt.group.voters()) < 2 {
		return
	}
	if err := lt.transferToBestVoter(ctx); err != nil {
		lt.log.Info("the metasrv leadership was not handed over, so the other members hold an election", "error", err)
	}
}
