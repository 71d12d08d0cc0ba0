package raftfsm

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/raft"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/internal/sleep"
	peerpb "github.com/metasrv/metasrv/proto/metasrv/peer/v1"
	"github.com/metasrv/metasrv/raftfsm/disk"
)

// Raft refuses all writes during a leadership transfer, until the target has caught up and
// responded to TimeoutNow. A repeated transfer to a slow or dead target can block raft indefinitely
// (hashicorp/raft#696). And raft's default target is the first member with the longest log, even if
// that member is down.
//
// So this package chooses the target, and only starts the transfer after the target has proved that
// it stores entries quickly. Writes continue until then.

const (
	// targetCatchUpTimeout is how long the target of a leadership transfer may take to catch up.
	targetCatchUpTimeout = 3 * time.Second
	// transferTargetPollInterval is how often the leader checks whether the transfer target has
	// caught up.
	transferTargetPollInterval = 2 * time.Millisecond
	// dnsCacheTTL is how long others may still get the old IP address of a restarted member.
	dnsCacheTTL = 30 * time.Second
)

// transferToBestVoter tries to transfer the leadership to each possible successor, best first,
// until a transfer succeeds.
func (lt *leaderTransfer) transferToBestVoter(ctx context.Context) error {
	voters := lt.group.voters()
	if others, _ := otherVotersForQuorum(voters, lt.id); len(others) == 0 {
		return metasrv.ErrNotTransferred.With("member %s is the only voter, so nobody can take over the metasrv leadership", lt.id)
	}
	bounded, cancel := context.WithTimeout(ctx, lt.timing.PeerTimeout/4+connectRoundTrips*lt.links.positionOf(lt.id).Majority)
	responses := lt.peers.fetchStatuses(bounded, voters, true)
	cancel()
	var failures []string
	for _, s := range lt.rankSuccessors(voters, responses) {
		err := lt.transferWhenReady(ctx, s)
		if err == nil {
			return nil
		}
		failures = append(failures, err.Error())
		if ctx.Err() != nil {
			break
		}
	}
	if len(failures) == 0 {
		return lt.errNotTransferred(errors.New("no other voter answers and has free disk space"))
	}
	return lt.errNotTransferred(errors.New(strings.Join(failures, "; ")))
}

// rankSuccessors returns the voters that can take over, best first: by fewest problems (see
// successorPenalty), then highest priority, then nearest to a majority, then longest reachable up
// to dnsCacheTTL, then highest applied index. Voters whose disk is nearly full are only included if
// there is no alternative.
func (lt *leaderTransfer) rankSuccessors(voters []raft.Server, responses map[raft.ServerID]*peerpb.TermResponse) []raft.Server {
	able := func(has func(*peerpb.TermResponse) bool) (able []raft.Server) {
		for _, s := range voters {
			if resp := responses[s.ID]; resp != nil && has(resp) {
				able = append(able, s)
			}
		}
		return able
	}
	chosen := able((*peerpb.TermResponse).GetHasSpace)
	if len(chosen) == 0 {
		chosen = able(func(resp *peerpb.TermResponse) bool { return diskLevelOf(resp) == disk.LevelOK })
	}
	now := time.Now()
	reachableFor := func(s raft.Server) time.Duration { return min(now.Sub(lt.group.trans.ReturnedAt(s.ID)), dnsCacheTTL) }
	penalties, distances := map[raft.ServerID]int{}, map[raft.ServerID]time.Duration{}
	for _, s := range chosen {
		penalties[s.ID] = lt.successorPenalty(s.ID, responses[s.ID])
		distances[s.ID] = lt.links.distanceOf(s.ID)
	}
	slices.SortStableFunc(chosen, func(a, b raft.Server) int {
		x, y := responses[a.ID], responses[b.ID]
		return cmp.Or(cmp.Compare(penalties[a.ID], penalties[b.ID]),
			cmp.Compare(leaderPriorityOf(y.GetReport()), leaderPriorityOf(x.GetReport())),
			cmp.Compare(distances[a.ID], distances[b.ID]),
			cmp.Compare(reachableFor(b), reachableFor(a)), cmp.Compare(y.GetAppliedIndex(), x.GetAppliedIndex()))
	})
	return chosen
}

// successorPenalty rates how unsuitable the voter id is as leader. 0 means no problems, and higher
// is worse.
func (lt *leaderTransfer) successorPenalty(id raft.ServerID, resp *peerpb.TermResponse) int {
	p, r := lt.group.trans.Progress(id), resp.GetReport()
	switch {
	case r.GetUnreachable():
		return 4
	case max(p.Took, p.PendingFor()) > lt.storeTimeLimit(id), resp.GetNotReady() != "",
		lt.links.positionOf(string(id)).IsWorseThan(lt.links.positionOf(lt.id)):
		return 3
	case leaderPriorityOf(r) == 0:
		return 2
	case r.GetYielded(), lt.steering.slowDiskLatency(id) > 0:
		return 1
	}
	return 0
}

// storeTimeLimit returns how long member id may need for an entry, if it is to win an election.
func (lt *leaderTransfer) storeTimeLimit(id raft.ServerID) time.Duration {
	return lt.timing.Election + lt.links.roundTripTo(id)
}

// transferWhenReady transfers the leadership to the given server once that server has caught up. It
// also returns nil if this member has lost the leadership meanwhile.
func (lt *leaderTransfer) transferWhenReady(ctx context.Context, to raft.Server) error {
	err := lt.awaitTargetCaughtUp(ctx, to.ID)
	if err == nil {
		lt.backoff.transfers.Add(1)
		defer lt.backoff.transfers.Add(-1)
		err = lt.life.awaitFuture(ctx, lt.group.raft.LeadershipTransferToServer(to.ID, to.Address))
	}
	if lt.group.raft.State() != raft.Leader {
		return nil
	}
	return err
}

// awaitTargetCaughtUp waits until member id has replicated this member's log. It fails if the
// member needs more than an election timeout to store entries, because it could not win an
// election.
func (lt *leaderTransfer) awaitTargetCaughtUp(ctx context.Context, id raft.ServerID) error {
	goal, before := lt.group.raft.LastIndex(), lt.group.trans.Progress(id).Sent
	began, limit := time.Now(), lt.storeTimeLimit(id)
	var proposed <-chan error
	writable := lt.monitor.checkDiskSpaceForEntry() == nil
	if writable {
		proposed = lt.leader.proposeEmptyEntry() // give the target an entry, to measure its latency
	}
	for {
		p := lt.group.trans.Progress(id)
		shown := p.Stored.Number > before
		switch {
		case p.PendingFor() > limit, shown && p.Took > limit:
			return fmt.Errorf("member %s needs more than %s to store entries, so it can't take over. Check its disk and network, or choose another member", id, limit)
		case p.Stored.Last >= goal && (shown || !writable):
			return nil
		case time.Since(began) > targetCatchUpTimeout+2*lt.writes.latest().longest(): // allow for a slow local disk
			return fmt.Errorf("member %s has stored only entry %d of %d. Try again when it has caught up", id, p.Stored.Last, goal)
		}
		select {
		case err := <-proposed:
			proposed = nil
			// Retry temporary errors: the previous transfer is still finishing, or raft is blocked
			// on the local disk.
			if errors.Is(err, raft.ErrLeadershipTransferInProgress) || errors.Is(err, raft.ErrEnqueueTimeout) {
				sleep.For(ctx, transferPollInterval)
				proposed = lt.leader.proposeEmptyEntry()
			} else if err != nil {
				return err
			}
		case <-time.After(transferTargetPollInterval):
		case <-ctx.Done():
			return fmt.Errorf("member %s has not stored the log yet: %w", id, context.Cause(ctx))
		}
	}
}
