package probe

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"github.com/metasrv/metasrv/internal/health"
	"github.com/metasrv/metasrv/internal/memberid"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// Cluster holds the status responses of all members. Responses are matched to members by the
// id that they contain, because an address may reach an unexpected member.
type Cluster struct {
	// Results has one entry for each process that responded, and one for each member or endpoint
	// that didn't. Successes come first, sorted by member.
	Results []Result
	Members []*metasrvpb.Member
	// Problems lists the detected misconfigurations: addresses that reach the wrong member, and
	// duplicate member processes.
	Problems []health.Problem
}

const (
	// loadBalancerProbeDelay is how long metactl waits for the members to respond at their
	// advertised addresses. It then tries to reach the missing members through the endpoints, which
	// may be load balancers.
	loadBalancerProbeDelay = 300 * time.Millisecond
	// loadBalancerProbesPerMember limits the attempts, per member, to reach all members through a
	// load balancer.
	loadBalancerProbesPerMember = 6
)

// Cluster requests the status of each endpoint, and of each member that the endpoints list.
func (p Prober) Cluster(ctx context.Context) Cluster {
	var given, others []Result
	at := make([]*metasrvpb.Member, len(p.Endpoints))
	var asking, naming sync.WaitGroup
	asking.Go(func() { given = p.probeAll(ctx, p.Endpoints) })
	list := p.findMembers(ctx)
	members := list.GetMembers()
	lookup, stopLookup := context.WithCancel(ctx)
	defer stopLookup()
	naming.Go(func() {
		for i, e := range p.Endpoints {
			at[i] = memberAt(lookup, e, members)
		}
	})
	var more []string
	for _, m := range members {
		if addr := m.GetGrpcAddr(); addr != "" && !slices.Contains(p.Endpoints, addr) && !slices.Contains(more, addr) {
			more = append(more, addr)
		}
	}
	advertised, stopOthers := context.WithCancel(ctx)
	defer stopOthers()
	asked := make(chan []Result, 1)
	go func() { asked <- p.probeAll(advertised, more) }()
	current := list
	naming.Go(func() { current = p.fetchLeaderMemberList(advertised, list, more) })
	asking.Wait()
	if len(missingMembers(list, given)) > 0 {
		select {
		case others = <-asked:
			asked <- others
		case <-time.After(loadBalancerProbeDelay):
		}
	}
	behind := p.probeThroughLoadBalancers(ctx, list, slices.Concat(given, others))
	if !slices.ContainsFunc(missingMembers(list, slices.Concat(given, behind)),
		func(m *metasrvpb.Member) bool { return slices.Contains(more, m.GetGrpcAddr()) }) {
		stopOthers() // the advertised addresses may not be reachable from here
	}
	if !slices.ContainsFunc(given, func(a Result) bool { return a.Err != nil }) {
		stopLookup() // all member ids are known
	}
	naming.Wait()
	others = <-asked
	for i := range given {
		given[i].ID = cmp.Or(given[i].ID, at[i].GetId())
	}
	return mergeProbes(current, slices.Concat(given, behind), others)
}

// fetchLeaderMemberList refetches the member list from the leader, because only the leader tracks
// unresponsive members. It returns the given list if the leader's address is not in addrs, the call
// fails, or the members or their addresses differ.
func (p Prober) fetchLeaderMemberList(ctx context.Context, list *metasrvpb.ListMembersResponse, addrs []string) *metasrvpb.ListMembersResponse {
	for _, m := range list.GetMembers() {
		if !m.GetLeader() || isFromLeader(list) || !slices.Contains(addrs, m.GetGrpcAddr()) {
			continue
		}
		// Accept the leader's list only if its addresses match list, because the running probes use
		// those addresses.
		own := p.fetchMemberList(ctx, m.GetGrpcAddr())
		if own.GetHeader().GetClusterId() == list.GetHeader().GetClusterId() && slices.EqualFunc(own.GetMembers(), list.GetMembers(),
			func(x, y *metasrvpb.Member) bool { return x.GetId() == y.GetId() && x.GetGrpcAddr() == y.GetGrpcAddr() }) {
			return own
		}
	}
	return list
}

// isFromMember reports whether the probe reached member m. The responder must have m's id, and
// belong to the same cluster as the member list.
func (a Result) isFromMember(list *metasrvpb.ListMembersResponse, m *metasrvpb.Member) bool {
	return a.Err == nil && a.ID == m.GetId() && !a.isFromOtherCluster(list)
}

// isFromOtherCluster reports whether the response has a different cluster id than list.
func (a Result) isFromOtherCluster(list *metasrvpb.ListMembersResponse) bool {
	own, listed := a.Status.GetHeader().GetClusterId(), list.GetHeader().GetClusterId()
	return own != 0 && listed != 0 && own != listed
}

// missingMembers returns the listed members that have not responded.
func missingMembers(list *metasrvpb.ListMembersResponse, results []Result) []*metasrvpb.Member {
	return slices.DeleteFunc(slices.Clone(list.GetMembers()), func(m *metasrvpb.Member) bool {
		return slices.ContainsFunc(results, func(a Result) bool { return a.isFromMember(list, m) })
	})
}

// membersAt returns the members whose advertised gRPC address is addr.
func membersAt(members []*metasrvpb.Member, addr string) []*metasrvpb.Member {
	return slices.DeleteFunc(slices.Clone(members), func(m *metasrvpb.Member) bool { return m.GetGrpcAddr() != addr })
}

// probeThroughLoadBalancers repeatedly probes each endpoint that may be a load balancer, to reach
// the members missing from results. It returns the responses of the newly reached members.
func (p Prober) probeThroughLoadBalancers(ctx context.Context, list *metasrvpb.ListMembersResponse, results []Result) (found []Result) {
	for _, first := range results {
		if first.Err != nil || first.isFromOtherCluster(list) || len(membersAt(list.GetMembers(), first.Endpoint)) == 1 {
			continue
		}
		balances := false
		for n := 0; n < loadBalancerProbesPerMember*len(list.GetMembers()) && (balances || n < loadBalancerProbesPerMember); n++ {
			missing := missingMembers(list, slices.Concat(results, found))
			if len(missing) == 0 || ctx.Err() != nil {
				return found
			}
			next := p.probeAll(ctx, []string{first.Endpoint})[0]
			balances = balances || next.ID != first.ID
			if slices.ContainsFunc(missing, func(m *metasrvpb.Member) bool { return next.isFromMember(list, m) }) {
				found = append(found, next)
			}
		}
	}
	return found
}

// mergeProbes merges the probe results for --endpoints with the results for the members' advertised
// addresses.
func mergeProbes(list *metasrvpb.ListMembersResponse, given, others []Result) Cluster {
	c := Cluster{Members: list.GetMembers(), Results: given}
	all := slices.Concat(given, others)
	for _, other := range others {
		other.ID = cmp.Or(other.ID, membersAt(c.Members, other.Endpoint)[0].GetId())
		known := slices.ContainsFunc(given, func(a Result) bool {
			switch {
			case a.ID != other.ID || a.isFromOtherCluster(list) || other.isFromOtherCluster(list):
				return false
			case a.Err == nil:
				return other.Err != nil // keep two successes, to detect duplicate processes
			}
			return !a.FailureKind().serverResponded() // after a TLS error, the advertised address may still work
		})
		if !known {
			c.Results = append(c.Results, other)
		}
	}
	for i := range c.Results {
		a := &c.Results[i]
		a.OtherCluster, a.activeInRaft = a.isFromOtherCluster(list), isActiveInRaft(list, a.ID)
	}
	slices.SortStableFunc(c.Results, func(a, b Result) int {
		return cmp.Or(btoi(a.Err != nil)-btoi(b.Err != nil), btoi(a.OtherCluster)-btoi(b.OtherCluster), cmp.Compare(a.ID, b.ID))
	})
	// Drop duplicate responses from a process that was reached under two addresses.
	c.Results = slices.CompactFunc(c.Results, func(a, b Result) bool {
		return a.Err == nil && b.Err == nil && a.ID == b.ID && a.ID != "" && a.OtherCluster == b.OtherCluster && a.Status.GetProcess() == b.Status.GetProcess()
	})
	c.Problems = slices.Concat(wrongAddressProblems(list, all), duplicateMemberProblems(c.Results))
	return c
}

// isActiveInRaft reports whether the member list shows that the given member responds to raft
// messages. Followers only hear from the leader, so a list from a follower confirms no other
// member.
func isActiveInRaft(list *metasrvpb.ListMembersResponse, id string) bool {
	return slices.ContainsFunc(list.GetMembers(), func(m *metasrvpb.Member) bool {
		return m.GetId() == id && (m.GetLeader() || isFromLeader(list) && m.GetSilentMs() == 0)
	})
}

func isFromLeader(list *metasrvpb.ListMembersResponse) bool {
	return slices.ContainsFunc(list.GetMembers(), func(m *metasrvpb.Member) bool { return m.GetLeader() && m.GetId() == list.GetHeader().GetMember() })
}

// wrongAddressProblems returns a problem for each member whose advertised address is answered by a
// different member.
func wrongAddressProblems(list *metasrvpb.ListMembersResponse, results []Result) (faults []health.Problem) {
	for _, m := range list.GetMembers() {
		there := slices.DeleteFunc(slices.Clone(results), func(a Result) bool { return a.Err != nil || a.Endpoint != m.GetGrpcAddr() })
		candidates := there
		if len(membersAt(list.GetMembers(), m.GetGrpcAddr())) > 1 { // a load balancer may pick any member
			candidates = results
		}
		if len(there) == 0 || there[0].Status.GetClaimedBy() != "" || slices.ContainsFunc(candidates, func(a Result) bool { return a.isFromMember(list, m) }) {
			continue
		}
		if there[0].Status.GetWaitsFor() != "" && memberid.Name(there[0].ID) == memberid.Name(m.GetId()) {
			continue // the wait of a successor is a problem of its own
		}
		var cluster uint64
		if there[0].isFromOtherCluster(list) {
			cluster = there[0].Status.GetHeader().GetClusterId()
		}
		faults = append(faults, health.WrongMemberAtAddress(m.GetId(), m.GetGrpcAddr(), there[0].ID, cluster))
	}
	return faults
}

// duplicateMemberProblems returns a problem for each member id that two processes of the same
// cluster incarnation use. results must be sorted by member id.
func duplicateMemberProblems(results []Result) (faults []health.Problem) {
	for i := 1; i < len(results); i++ {
		a, b := results[i-1], results[i]
		x, y := a.Status.GetHeader(), b.Status.GetHeader()
		if a.ID == b.ID && x.GetClusterId() != 0 && x.GetClusterId() == y.GetClusterId() && x.GetClusterIncarnation() == y.GetClusterIncarnation() {
			faults = append(faults, health.DuplicateMember(a.ID, "at "+a.Endpoint+" and at "+b.Endpoint))
		}
	}
	return faults
}

// findMembers returns the member list of the cluster that most endpoints belong to, or nil. It
// prefers the most current list. It uses at most half of ctx's remaining time, to leave time for
// probing the members.
func (p Prober) findMembers(ctx context.Context) (best *metasrvpb.ListMembersResponse) {
	if end, limited := ctx.Deadline(); limited {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, time.Until(end)/2)
		defer cancel()
	}
	lists := make([]*metasrvpb.ListMembersResponse, len(p.Endpoints))
	var wg sync.WaitGroup
	for i, e := range p.Endpoints {
		wg.Go(func() { lists[i] = p.fetchMemberList(ctx, e) })
	}
	wg.Wait()
	lists = slices.DeleteFunc(lists, func(l *metasrvpb.ListMembersResponse) bool { return len(l.GetMembers()) == 0 })
	// Score each cluster: one point per endpoint that returned its cluster id, and one per endpoint
	// in its member list.
	weight := func(l *metasrvpb.ListMembersResponse) (n int) {
		for _, other := range lists {
			n += btoi(other.GetHeader().GetClusterId() == l.GetHeader().GetClusterId())
		}
		for _, e := range p.Endpoints {
			n += btoi(len(membersAt(l.GetMembers(), e)) > 0)
		}
		return n
	}
	for _, l := range lists {
		own, other := l.GetHeader(), best.GetHeader()
		same := own.GetClusterId() == other.GetClusterId()
		if best == nil || !same && weight(l) > weight(best) ||
			same && own.GetClusterIncarnation() == other.GetClusterIncarnation() && supersedes(l, best) {
			best = l
		}
	}
	return best
}

// supersedes reports whether list is more current than other, which is of the same cluster. The
// leader's list comes first, and then the list with the later configuration.
func supersedes(list, other *metasrvpb.ListMembersResponse) bool {
	if isFromLeader(list) != isFromLeader(other) {
		return isFromLeader(list)
	}
	return list.GetConfigurationIndex() > other.GetConfigurationIndex()
}

// fetchMemberList fetches the member list from endpoint. It returns nil on error.
func (p Prober) fetchMemberList(ctx context.Context, endpoint string) *metasrvpb.ListMembersResponse {
	return p.listMembers(ctx, endpoint, &metasrvpb.ListMembersRequest{
		Header: &metasrvpb.RequestHeader{ReadLevel: metasrvpb.ReadLevel_READ_LEVEL_STALE},
	})
}

// listMembers sends req to endpoint. It returns nil on error.
func (p Prober) listMembers(ctx context.Context, endpoint string, req *metasrvpb.ListMembersRequest) *metasrvpb.ListMembersResponse {
	conn, err := p.Connect(endpoint)
	if err != nil {
		return nil
	}
	defer conn.Close()
	resp, _ := metasrvpb.NewClusterClient(conn).ListMembers(ctx, req) // nil after an error
	return resp
}
