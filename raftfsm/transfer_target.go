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
	peerpb "github.com/metasrv/metasrv/proto/metasrv/peer/v1"
	"github.com/metasrv/metasrv/raftfsm/disk"
)

// Raft refuses all writes during a leadership transfer. It waits until the target has stored the
// rest of the log, then for the response to one more message. If the target is slow or down, a
// second transfer to it can block raft until the target responds, or forever (hashicorp/raft#696).
// Without a named target, raft chooses the first of the members with the longest log by its own
// count, even if that member is down.
//
// So this package chooses the target. Raft begins the transfer only after the target has shown that
// it stores entries fast enough. Writes go on until then.

const (
	// readyTimeout is how long the target of a transfer may take to store the log of this member.
	readyTimeout = 3 * time.Second
	// readyPollInterval is the time between two checks of its progress.
	readyPollInterval = 2 * time.Millisecond
)

// toBestVoter hands the leadership over to the first successor that accepts it.
func (lt *leaderTransfer) toBestVoter(ctx context.Context) error {
	voters := lt.group.voters()
	if others, _ := othersToAsk(voters, lt.id); len(others) == 0 {
		return metasrv.ErrNotTransferred.With("member %s is the only voter, so nobody can take over the metasrv leadership", lt.id)
	}
	bounded, cancel := context.WithTimeout(ctx, lt.timing.PeerTimeout/4)
	responses := lt.peers.askMembers(bounded, voters, true)
	cancel()
	var failures []string
	for _, s := range lt.successors(voters, responses) {
		err := lt.try(ctx, s)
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

// successors returns the voters that may become the metasrv leader, according to their responses.
// The voter with the highest priority comes first, then the one that has applied most. Voters with
// a penalty come last. Voters whose disk is nearly full are left out, unless all disks are nearly
// full.
func (lt *leaderTransfer) successors(voters []raft.Server, responses map[raft.ServerID]*peerpb.TermResponse) []raft.Server {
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
		chosen = able(func(resp *peerpb.TermResponse) bool { return diskLevelOf(resp) == disk.Enough })
	}
	slices.SortStableFunc(chosen, func(a, b raft.Server) int {
		x, y := responses[a.ID], responses[b.ID]
		return cmp.Or(cmp.Compare(lt.penalty(a.ID, x), lt.penalty(b.ID, y)),
			cmp.Compare(priorityOf(y.GetReport()), priorityOf(x.GetReport())), cmp.Compare(y.GetAppliedIndex(), x.GetAppliedIndex()))
	})
	return chosen
}

// penalty ranks the problems of a voter as a leader. It returns 0 if there are none.
func (lt *leaderTransfer) penalty(id raft.ServerID, resp *peerpb.TermResponse) int {
	p, r := lt.group.trans.Progress(id), resp.GetReport()
	switch {
	case r.GetUnreachable():
		return 4
	case max(p.Took, p.PendingFor()) > lt.timing.Election, resp.GetNotReady() != "":
		return 3
	case priorityOf(r) == 0:
		return 2
	case r.GetYielded(), lt.steering.slowDisk(id) > 0:
		return 1
	}
	return 0
}

// try hands the leadership over to a member once that member is ready. It also returns nil
// if another member has become the metasrv leader meanwhile.
func (lt *leaderTransfer) try(ctx context.Context, to raft.Server) error {
	err := lt.awaitReady(ctx, to.ID)
	if err == nil {
		err = lt.life.awaitFuture(ctx, lt.group.raft.LeadershipTransferToServer(to.ID, to.Address))
	}
	if lt.group.raft.State() != raft.Leader {
		return nil
	}
	return err
}

// awaitReady returns nil once a member has stored the log of this member. The member must also have
// just stored entries in less time than an election timeout. A slower member could not win an
// election in time.
func (lt *leaderTransfer) awaitReady(ctx context.Context, id raft.ServerID) error {
	goal, before := lt.group.raft.LastIndex(), lt.group.trans.Progress(id).Sent
	began, limit := time.Now(), lt.timing.Election
	var proposed <-chan error
	writable := lt.monitor.checkEntrySpace() == nil
	if writable {
		proposed = lt.leader.proposeEmpty() // otherwise there may be no entry to store
	}
	for {
		p := lt.group.trans.Progress(id)
		shown := p.Stored.Number > before
		switch {
		case p.PendingFor() > limit, shown && p.Took > limit:
			return fmt.Errorf("member %s needs more than %s to store entries, so it can't take over. Check its disk and network, or choose another member", id, limit)
		case p.Stored.Last >= goal && (shown || !writable):
			return nil
		case time.Since(began) > readyTimeout+2*lt.writes.latest().longest(): // an entry is sent after the previous write
			return fmt.Errorf("member %s has stored only entry %d of %d. Try again when it has caught up", id, p.Stored.Last, goal)
		}
		select {
		case err := <-proposed:
			proposed = nil
			// The previous transfer has not ended yet, or raft waits for the disk of this member.
			if errors.Is(err, raft.ErrLeadershipTransferInProgress) || errors.Is(err, raft.ErrEnqueueTimeout) {
				sleep(ctx, transferPollInterval)
				proposed = lt.leader.proposeEmpty()
			} else if err != nil {
				return err
			}
		case <-time.After(readyPollInterval):
		case <-ctx.Done():
			return fmt.Errorf("member %s has not stored the log yet: %w", id, context.Cause(ctx))
		}
	}
}
