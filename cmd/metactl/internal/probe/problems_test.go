package probe

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/metasrv/metasrv/internal/health"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// A voter that nobody could ask, because it has not told its address, is a problem.
func TestVoterWithoutAddressIsNamed(t *testing.T) {
	m1 := &metasrvpb.Member{Id: "m1", GrpcAddr: "10.0.0.1:3002", Voter: true}
	leader := Result{ID: "m1", Status: &metasrvpb.StatusResponse{Member: m1, Leader: m1, LeaderReady: true}}
	v := health.Evaluate(HealthInput([]Result{leader}, []*metasrvpb.Member{m1, {Id: "m2", Voter: true}}))
	if v.State != health.Degraded || len(v.Problems) != 1 || !strings.HasPrefix(v.Problems[0], "member m2 has not told the cluster its address yet") {
		t.Errorf("%s, with the problems %q", v.State, v.Problems)
	}
	if v := health.Evaluate(HealthInput([]Result{leader}, []*metasrvpb.Member{m1})); v.State != health.Healthy {
		t.Errorf("alone, m1 is %s: %q", v.State, v.Problems)
	}
	restarted := Result{ID: "m1", Status: &metasrvpb.StatusResponse{Member: m1}}
	v = health.Evaluate(HealthInput([]Result{restarted}, []*metasrvpb.Member{m1, {Id: "m2", Voter: true}}))
	if text := strings.Join(v.Problems, ";"); !strings.Contains(text, "member m2") || strings.Contains(text, "member remove") {
		t.Errorf("without a leader, the cluster is %s: %q", v.State, v.Problems)
	}
}

// A recovery can lose writes, so status suggests it only if too few voters are left to elect.
func TestRecoveryIsSuggestedOnlyWithoutAMajority(t *testing.T) {
	members := []*metasrvpb.Member{{Id: "m1", Voter: true}, {Id: "m2", Voter: true}, {Id: "m3", Voter: true}, {Id: "m4"}}
	running := func(i int) Result {
		return Result{ID: members[i].Id, Status: &metasrvpb.StatusResponse{Member: members[i]}}
	}
	dead := Result{ID: "m2", Err: status.Error(codes.Unavailable, "connection refused")}
	emptied, foreign := running(1), running(1)
	foreign.OtherCluster = true
	emptied.Status.WaitsFor = "a cluster to add it"
	for name, test := range map[string]struct {
		results []Result
		members []*metasrvpb.Member
		elects  bool
	}{
		"two voters":                {[]Result{running(0), running(1)}, members, true},
		"one voter":                 {[]Result{running(0), dead}, members, false},
		"another cluster responds":  {[]Result{running(0), foreign}, members, false},
		"one of two voters":         {[]Result{running(0)}, members[:2], false},
		"a voter at two endpoints":  {[]Result{running(0), running(0)}, members, false},
		"a voter and a non-voter":   {[]Result{running(0), running(3)}, members, false},
		"a voter has lost its disk": {[]Result{running(0), emptied}, members, false},
		"no list of members":        {[]Result{running(0), running(1)}, nil, false},
	} {
		text := strings.Join(health.Evaluate(HealthInput(test.results, test.members)).Problems, "\n")
		if strings.Contains(text, "metasrv recover") == test.elects || strings.Contains(text, "Wait for the election") != test.elects {
			t.Errorf("%s: status says:\n%s", name, text)
		}
	}
}

// A member that responds, but isn't ready, can't replace another one.
func TestMemberThatIsNotReadyDoesNotCount(t *testing.T) {
	var members []*metasrvpb.Member
	var results []Result
	for _, id := range []string{"m1", "m2", "m3"} {
		m := &metasrvpb.Member{Id: id, GrpcAddr: "10.0.0.1:3002", Voter: true}
		members = append(members, m)
		results = append(results, Result{ID: id, Status: &metasrvpb.StatusResponse{Member: m, Leader: members[0], LeaderReady: id == "m1"}})
	}
	if v := health.Evaluate(HealthInput(results, members)); v.State != health.Healthy || v.MemberFailures != 1 {
		t.Errorf("all are ready: %+v", v)
	}
	results[2].Status.NotReady = "its state is old"
	v := health.Evaluate(HealthInput(results, members))
	if v.State != health.Degraded || v.MemberFailures != 0 || len(v.Problems) != 1 ||
		!strings.HasPrefix(v.Problems[0], "member m3 is not ready: its state is old. ") {
		t.Errorf("m3 is not ready: %+v", v)
	}
}

// A member whose certificate has expired runs. It must not be started again, and not be replaced.
func TestMemberWithAnExpiredCertificateIsNotReplaced(t *testing.T) {
	m1 := &metasrvpb.Member{Id: "m1", GrpcAddr: "10.0.0.1:3002", Voter: true}
	faults := HealthInput([]Result{
		{ID: "m1", Endpoint: m1.GrpcAddr, Status: &metasrvpb.StatusResponse{Member: m1, Leader: m1, LeaderReady: true}},
		{ID: "m2", Endpoint: "10.0.0.2:3002", Err: status.Error(codes.Unavailable, `connection error: desc = "transport: authentication handshake failed: `+
			`tls: failed to verify certificate: x509: certificate has expired or is not yet valid: `+
			`current time 2026-01-02T03:04:05Z is after 2026-01-01T03:04:05Z"`)},
	}, nil).ProbeProblems
	if says := fmt.Sprint(faults); len(faults) != 1 || !strings.Contains(says, "has expired or is not valid yet") ||
		!strings.Contains(says, "metactl cert create-member m2 --renew") || strings.Contains(says, "member remove") {
		t.Error(says)
	}
}

// Of two incarnations, the command names the later one, whichever has responded first.
func TestLaterIncarnationIsNamed(t *testing.T) {
	of := func(endpoint string, generation uint64) Result {
		h := &metasrvpb.ResponseHeader{ClusterId: 77, ClusterIncarnation: 9 - generation, ClusterGeneration: generation}
		return Result{Endpoint: endpoint, Status: &metasrvpb.StatusResponse{Header: h}}
	}
	earlier, later := of("10.0.0.1:3002", 1), of("10.0.0.2:3002", 2)
	for _, results := range [][]Result{{earlier, later}, {later, earlier}} {
		if says := fmt.Sprint(mixedClusterProblems(results)); !strings.Contains(says, "later incarnation: metactl status --endpoints "+later.Endpoint) {
			t.Error(says)
		}
	}
}

// A member that doesn't vote has the same problems as a voter. It doesn't change how many voters
// may fail.
func TestProblemsOfNonVoters(t *testing.T) {
	var voters []*metasrvpb.Member
	var results []Result
	for _, id := range []string{"m1", "m2", "m3"} {
		m := &metasrvpb.Member{Id: id, GrpcAddr: "10.0.0.1:3002", Voter: true}
		voters = append(voters, m)
		results = append(results, Result{ID: id, Status: &metasrvpb.StatusResponse{Member: m, Leader: voters[0], LeaderReady: id == "m1"}})
	}
	m4 := &metasrvpb.Member{Id: "m4", GrpcAddr: "10.0.0.4:3002"}
	says := func(s *metasrvpb.StatusResponse) []Result {
		s.Member = m4
		return []Result{{ID: "m4", Endpoint: m4.GrpcAddr, Status: s}}
	}
	const waits = "a cluster to add it as member m4. Run: metactl member add m4 --raft-addr 10.0.0.4:3003"
	for want, test := range map[string]struct {
		listed  []*metasrvpb.Member
		results []Result
	}{
		"member m4 has not told the cluster its address": {listed: []*metasrvpb.Member{{Id: "m4"}}},
		"10.0.0.4:3002 does not respond": {[]*metasrvpb.Member{m4},
			[]Result{{ID: "m4", Endpoint: m4.GrpcAddr, Err: errors.New("connection refused")}}},
		"member m4 is not ready: its state is old": {[]*metasrvpb.Member{m4},
			says(&metasrvpb.StatusResponse{Leader: voters[0], NotReady: "its state is old"})},
		"m4 at 10.0.0.4:3002 doesn't hear": {[]*metasrvpb.Member{m4}, says(&metasrvpb.StatusResponse{NotReady: "no leader"})},
		"the disk of member m4 is full": {[]*metasrvpb.Member{m4},
			says(&metasrvpb.StatusResponse{Leader: voters[0], DiskFull: "the disk of member m4 is full"})},
		"member m4 takes no part in the cluster: it waits for " + waits: {
			results: says(&metasrvpb.StatusResponse{WaitsFor: waits, NotReady: "it waits"}),
		},
	} {
		v := health.Evaluate(HealthInput(slices.Concat(results, test.results), slices.Concat(voters, test.listed)))
		if v.State != health.Degraded || v.MemberFailures != 1 || len(v.Notices) != 0 || len(v.Problems) != 1 || !strings.HasPrefix(v.Problems[0], want) {
			t.Errorf("%+v; want the problem %q", v, want)
		}
	}
	v := health.Evaluate(HealthInput(slices.Concat(results, says(&metasrvpb.StatusResponse{Leader: voters[0]})), append(voters, m4)))
	if v.State != health.Healthy || v.MemberFailures != 1 || len(v.Notices) != 1 || !strings.Contains(v.Notices[0], "metactl member promote m4") {
		t.Errorf("a non-voter that is ready: %+v", v)
	}
}

// Endpoints of two clusters, or of two incarnations of one cluster, don't belong together.
func TestEndpointsOfOneCluster(t *testing.T) {
	of := func(endpoint string, cluster, incarnation uint64) Result {
		return Result{Endpoint: endpoint, Status: &metasrvpb.StatusResponse{
			Header: &metasrvpb.ResponseHeader{ClusterId: cluster, ClusterIncarnation: incarnation},
		}}
	}
	gone := Result{Endpoint: "m3:3002", Err: errors.New("gone")}
	for _, test := range []struct {
		name    string
		results []Result
		want    string
	}{
		{"one cluster", []Result{of("m1:3002", 7, 1), gone, of("m2:3002", 7, 1)}, ""},
		{"a member that waits has none", []Result{of("m1:3002", 0, 0), of("m2:3002", 7, 1)}, ""},
		{"two clusters", []Result{of("m1:3002", 7, 1), of("m2:3002", 8, 1)}, "m1:3002 belongs to cluster 7, but m2:3002 belongs to cluster 8"},
		{"two incarnations", []Result{gone, of("m1:3002", 7, 0), of("m2:3002", 7, 1)}, "different incarnations of cluster 7"},
	} {
		t.Run(test.name, func(t *testing.T) {
			got := ""
			for _, p := range mixedClusterProblems(test.results) {
				got += p.String()
			}
			if got != test.want && (test.want == "" || !strings.Contains(got, test.want)) {
				t.Errorf("says %q, want %q", got, test.want)
			}
		})
	}
}

// The members all respond to metactl, but not all of them reach each other.
func TestToleratedFailuresDependOnLinksAndSilence(t *testing.T) {
	const down, stalled, lossy = metasrvpb.MemberLink_STATE_DOWN, metasrvpb.MemberLink_STATE_STALLED, metasrvpb.MemberLink_STATE_LOSSY
	link := func(state metasrvpb.MemberLink_State, to ...string) (links []*metasrvpb.MemberLink) {
		for _, id := range to {
			links = append(links, &metasrvpb.MemberLink{MemberId: id, State: state})
		}
		return links
	}
	for name, test := range map[string]struct {
		voters int
		// links and silentMs belong to m2.
		links    []*metasrvpb.MemberLink
		silentMs uint64
		zone     *metasrvpb.SilentZone
		want     int
	}{
		"a lossy link":              {voters: 3, links: link(lossy, "m3"), want: 1},
		"a link is down":            {voters: 3, links: link(down, "m3")},
		"a link is stalled":         {voters: 3, links: link(stalled, "m1")},
		"a link to a non-voter":     {voters: 3, links: link(down, "m4"), want: 1},
		"a silent member":           {voters: 3, silentMs: 3000},
		"a member of a silent zone": {voters: 3, zone: &metasrvpb.SilentZone{Name: "b", MemberIds: []string{"m2"}}},
		"a presumed member":         {voters: 3, zone: &metasrvpb.SilentZone{Name: "b", PresumedMemberIds: []string{"m2"}}},
		"five voters, one link":     {voters: 5, links: link(down, "m3"), want: 2},
		"five voters, two links":    {voters: 5, links: link(down, "m3", "m4"), want: 1},
	} {
		var members []*metasrvpb.Member
		var results []Result
		for i := range 5 {
			m := &metasrvpb.Member{Id: fmt.Sprint("m", i+1), GrpcAddr: "10.0.0.1:3002", Voter: i < test.voters}
			members = append(members, m)
			results = append(results, Result{ID: m.Id, Status: &metasrvpb.StatusResponse{Member: m, Leader: members[0], LeaderReady: i == 0}})
		}
		members[1].Links = test.links
		members[1].SilentMs = test.silentMs
		c := HealthInput(results, members)
		if test.zone != nil {
			c.Stats = &metasrvpb.StatsResponse{SilentZones: []*metasrvpb.SilentZone{test.zone}}
		}
		if got := health.Evaluate(c).MemberFailures; got != test.want {
			t.Errorf("%s: %d members may fail, want %d", name, got, test.want)
		}
	}
}
