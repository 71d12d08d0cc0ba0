package raftfsm

import (
	"cmp"
	"context"
	"log/slog"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/metasrv/metasrv/internal/sleep"
	peerpb "github.com/metasrv/metasrv/proto/metasrv/peer/v1"
)

// Raft keeps a leader whose heartbeats arrive, even if its entries don't. Such a leader can't
// transfer the leadership either, because a transfer first sends the whole log. So it steps down:
// it sends nothing more in its term, and its pings ask a successor to start an election. The others
// elect one by their timeouts if that request is lost, or if they run an earlier release.

const (
	// minStallTime is how long replication to a member may make no progress.
	minStallTime = 2 * time.Second
	// stepDownCheckInterval is how often the leader checks whether it must step down.
	stepDownCheckInterval = 100 * time.Millisecond
	// yieldedSuccessorDelay is how much longer a leader that can't commit stays if its successor
	// has lately given up the leadership too.
	yieldedSuccessorDelay = 3 * time.Second
)

// campaignRequest asks a member to start an election, if it is still in term.
type campaignRequest struct {
	to   raft.ServerID
	term uint64
}

// termFor returns the term if the request is for member id, or else 0. r may be nil.
func (r *campaignRequest) termFor(id raft.ServerID) uint64 {
	if r == nil || r.to != id {
		return 0
	}
	return r.term
}

// stepDownMonitor ends the leadership of a member whose links keep it from committing.
type stepDownMonitor struct {
	id       string
	log      *slog.Logger
	group    *raftGroup
	links    *linkMonitor
	monitor  *memberMonitor
	steering *leaderSteering
	backoff  *electionBackoff
}

// stalledVoters returns the ids of the voters that receive no entries, if too few others are left
// to commit. Otherwise it returns nil.
func (sd *stepDownMonitor) stalledVoters() (ids []string) {
	others, needed := otherVotersForQuorum(sd.group.voters(), sd.id)
	for _, s := range others {
		if sd.links.stalledFor(s.ID) > 0 {
			ids = append(ids, string(s.ID))
		}
	}
	if len(others)-len(ids) >= needed {
		return nil
	}
	slices.Sort(ids)
	return ids
}

// run steps down whenever that helps, until ctx is done. It also runs before this member has taken
// over, because the first entry of a term may be stuck too.
func (sd *stepDownMonitor) run(ctx context.Context) {
	var since time.Time
	for now := range sleep.Every(ctx, stepDownCheckInterval) {
		term := sd.group.raft.CurrentTerm()
		reason := sd.reasonToStepDown()
		if reason == "" {
			since = time.Time{}
			continue
		}
		if since.IsZero() {
			since = now
		}
		successor, found := sd.bestSuccessor()
		if found && sd.mayStepDownFor(successor, now.Sub(since)) {
			sd.stepDown(ctx, campaignRequest{to: successor, term: term}, reason)
		}
	}
}

// mayStepDownFor reports whether the leader gives way to successor after it has waited that long.
func (sd *stepDownMonitor) mayStepDownFor(successor raft.ServerID, waited time.Duration) bool {
	if len(sd.stalledVoters()) > 0 {
		return !sd.hasYielded(successor) || waited >= yieldedSuccessorDelay
	}
	// A leader's load can delay its pings as loss does, and that load follows the leadership. So a
	// leader that still commits needs a successor that is known not to have yielded.
	return sd.monitor.reportOf(successor).report != nil && !sd.hasYielded(successor)
}

// reasonToStepDown returns what is wrong with the links of the leader, or "".
func (sd *stepDownMonitor) reasonToStepDown() string {
	switch {
	case sd.group.raft.State() != raft.Leader:
		return ""
	case len(sd.stalledVoters()) > 0:
		return "its log entries don't reach a majority"
	case sd.links.positionOf(sd.id).Poor:
		return "its links to the other members lose packets, or drop large ones"
	}
	return ""
}

// bestSuccessor returns the voter that should lead next. It needs clean links to a majority, and
// disk space, without this member.
func (sd *stepDownMonitor) bestSuccessor() (raft.ServerID, bool) {
	voters := sd.group.voterIDs()
	var able, unknown []raft.ServerID
	for _, link := range sd.links.linksOf(sd.id) {
		id := raft.ServerID(link.GetMemberId())
		if !slices.Contains(voters, string(id)) || link.GetState() == peerpb.LinkState_LINK_STATE_DOWN || !sd.monitor.mayHaveSpace(id) {
			continue
		}
		switch position := sd.links.positionWithout(string(id), sd.id); {
		case position.Clean:
			able = append(able, id)
		case !position.Known:
			unknown = append(unknown, id)
		}
	}
	// Members of earlier releases report no links. Any leader is better than one that can't commit.
	if len(able) == 0 && len(unknown) > len(voters)/2 && len(sd.stalledVoters()) > 0 {
		able = unknown
	}
	if len(able) == 0 {
		return "", false
	}
	return slices.MinFunc(able, sd.compareSuccessors), true
}

// compareSuccessors sorts the better successor first. A member that still gets the entries is on
// the leader's side of the fault. One with a shorter log would lose the election. A later transfer
// can still follow the priorities.
func (sd *stepDownMonitor) compareSuccessors(a, b raft.ServerID) int {
	priorityOf := func(id raft.ServerID) uint32 { return leaderPriorityOf(sd.monitor.reportOf(id).report) }
	return cmp.Or(
		compareFalseFirst(sd.links.stalledFor(a) == 0, sd.links.stalledFor(b) == 0),
		cmp.Compare(sd.group.trans.Progress(b).Stored.Last, sd.group.trans.Progress(a).Stored.Last),
		compareFalseFirst(sd.hasYielded(a), sd.hasYielded(b)),
		cmp.Compare(priorityOf(b), priorityOf(a)),
		cmp.Compare(sd.links.distanceOf(a), sd.links.distanceOf(b)),
	)
}

func compareFalseFirst(a, b bool) int {
	switch {
	case a == b:
		return 0
	case b:
		return -1
	}
	return 1
}

func (sd *stepDownMonitor) hasYielded(id raft.ServerID) bool {
	return sd.monitor.reportOf(id).report.GetYielded()
}

// stepDown ends this member's leadership in the term of request, and waits until raft has noticed.
func (sd *stepDownMonitor) stepDown(ctx context.Context, request campaignRequest, reason string) {
	sd.log.Warn("this member gives up the metasrv leadership, because "+reason, "successor", string(request.to), "term", request.term)
	sd.backoff.transfers.Add(1)
	defer sd.backoff.transfers.Add(-1)
	sd.steering.standBack()
	sd.group.trans.Resign(request.term)
	sd.links.successor.Store(&request)
	for sd.group.replicatesTo(raft.ServerID(sd.id), request.term) && ctx.Err() == nil {
		sleep.For(ctx, transferPollInterval)
	}
}
