package monitor

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/internal/health"
	"github.com/metasrv/metasrv/internal/stops"
	peerpb "github.com/metasrv/metasrv/proto/metasrv/peer/v1"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/raftfsm"
)

// memberState is what a stop depends on.
type memberState struct {
	voter bool
	// fault says why the member can't be relied on, such as "is not ready". It is "" if it can.
	fault string
	// isFresh is true if the state is from after the start of the request.
	isFresh bool
	// hasFreshLinks is true if the same holds for links. The probes of the other members test the
	// links of the metasrv leader.
	hasFreshLinks bool
	// processID is 0 if it is unknown.
	processID uint64
	links     []*peerpb.Link
}

const (
	faultNotReady = "is not ready"
	faultSilent   = "is not ready, because it doesn't respond"
)

// memberStates returns the last known state of each member.
func (m *Monitor) memberStates() map[string]memberState {
	states := map[string]memberState{}
	for _, other := range m.member.Members() {
		states[other.Record.GetId()] = m.stateOf(other)
	}
	status := m.member.Status()
	own := memberState{voter: true, isFresh: true, hasFreshLinks: true, processID: status.Process, links: states[m.member.ID()].links}
	if status.DiskFull != nil {
		own.fault = faultNotReady
	}
	states[m.member.ID()] = own
	return states
}

func (m *Monitor) stateOf(other raftfsm.Member) memberState {
	state := memberState{voter: other.Voter, processID: other.Report.GetProcessId(), links: other.Links}
	reports := other.Report != nil || m.member.View().ClusterVersion() < stops.MinVersion // early releases send no report
	switch {
	case other.Silent > 0:
		state.fault = faultSilent
	case !reports || other.NotReady != "" || other.DiskFull:
		state.fault = faultNotReady
	}
	return state
}

// probeMembers asks the given members for their state now. If withLinks is set, they also test
// their links.
func (m *Monitor) probeMembers(ctx context.Context, ids []string, withLinks bool) map[string]memberState {
	probe := m.member.ProbeMembers
	if withLinks {
		probe = m.member.ProbeMemberLinks
	}
	states := map[string]memberState{}
	for _, id := range ids {
		states[id] = memberState{voter: true, fault: faultSilent, isFresh: true}
	}
	for _, other := range probe(ctx, ids) {
		state := m.stateOf(other)
		state.isFresh = true
		state.hasFreshLinks = withLinks
		states[other.Record.GetId()] = state
	}
	return states
}

// addMembers adds the stop of the members ids to p.
func (p *StopPlan) addMembers(members map[string]memberState, ids []string) error {
	for _, id := range ids {
		state, known := members[id]
		if !known {
			return metasrv.ErrMemberNotFound.With("the cluster has no member %q", id)
		}
		p.Wanted = append(p.Wanted, &storagepb.StopRecord{MemberId: id, ProcessId: state.processID})
	}
	if !slices.ContainsFunc(ids, func(id string) bool { return members[id].voter }) {
		return nil
	}
	var left []string
	voters, absent := 0, ""
	for _, id := range slices.Sorted(maps.Keys(members)) {
		if !members[id].voter {
			continue
		}
		voters++
		switch {
		case slices.Contains(ids, id):
		case slices.ContainsFunc(p.Current.Stops, func(s *storagepb.StopRecord) bool { return s.MemberId == id }):
			absent += "; the stop of " + id + " is reserved"
		case members[id].fault != "":
			absent += "; " + id + " " + members[id].fault
		default:
			left = append(left, id)
		}
	}
	majority := voters/2 + 1
	broken := health.BrokenLinks{}
	for _, id := range left {
		broken[id] = brokenLinks(members[id].links)
	}
	switch {
	case len(left) < majority:
		reason := fmt.Sprintf("%d of %d voters would be left, but the majority is %d%s", len(left), voters, majority, absent)
		p.Verdict.Reasons = append(p.Verdict.Reasons, reason)
	case !broken.HasMajority(left, majority):
		p.Verdict.Reasons = append(p.Verdict.Reasons, fmt.Sprintf("the voters %s would be left, but links between them are down or stalled", strings.Join(left, ", ")))
	}
	p.assumesLinks = !slices.ContainsFunc(left, func(id string) bool { return members[id].hasFreshLinks && broken.Reach(id, left) >= majority })
	p.assumedMembers = slices.DeleteFunc(left, func(id string) bool {
		return members[id].hasFreshLinks || members[id].isFresh && !p.assumesLinks
	})
	return nil
}
