package main

import (
	"context"
	"errors"
	"strings"
	"testing"

	"github.com/metasrv/metasrv"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// A member that had too little time to respond may be the metasrv leader. The error must say only
// what is known.
func TestWhatIsKnownOfTheLeader(t *testing.T) {
	follower := func(id, leader string, term uint64) probeResult {
		s := &metasrvpb.StatusResponse{Member: &metasrvpb.Member{Id: id, Voter: true}, Term: term}
		if leader != "" {
			s.Leader = &metasrvpb.Member{Id: leader}
		}
		return probeResult{endpoint: id + ":3002", id: id, status: s}
	}
	slow := func(id string) probeResult {
		return probeResult{endpoint: id + ":3002", id: id, err: context.DeadlineExceeded}
	}
	gone := probeResult{endpoint: "m3:3002", err: errors.New("dial tcp: connect: connection refused")}
	for _, test := range []struct {
		name    string
		results []probeResult
		want    string
		line    string
	}{
		{"nobody leads", []probeResult{follower("m1", "", 3), follower("m2", "", 3), gone}, msgNoLeader, "none"},
		{
			"others follow one that is slow", []probeResult{follower("m1", "m2", 3), slow("m2")},
			"the metasrv leader m2 does not respond", "not known",
		},
		{
			"the newest term counts", []probeResult{follower("m1", "m2", 3), follower("m3", "", 4), gone},
			msgNoLeader, "none",
		},
		{
			"one was too slow to say", []probeResult{follower("m1", "", 3), slow("m2"), {endpoint: "m3:3002", err: context.DeadlineExceeded}},
			"no metasrv leader was found; m2, m3:3002 did not respond in time, and may be the leader", "not known",
		},
	} {
		t.Run(test.name, func(t *testing.T) {
			if got := missingLeaderText(test.results); got != test.want {
				t.Errorf("says %q, want %q", got, test.want)
			}
			if got := leaderLine(test.results); got != test.line {
				t.Errorf("status shows leader %q, want %q", got, test.line)
			}
		})
	}
}

// Endpoints of two clusters, or of two incarnations of one cluster, don't belong together.
func TestEndpointsOfOneCluster(t *testing.T) {
	of := func(endpoint string, cluster, incarnation uint64) probeResult {
		return probeResult{endpoint: endpoint, status: &metasrvpb.StatusResponse{
			Header: &metasrvpb.ResponseHeader{ClusterId: cluster, ClusterIncarnation: incarnation},
		}}
	}
	gone := probeResult{endpoint: "m3:3002", err: errors.New("gone")}
	for _, test := range []struct {
		name    string
		results []probeResult
		want    string
	}{
		{"one cluster", []probeResult{of("m1:3002", 7, 1), gone, of("m2:3002", 7, 1)}, ""},
		{"a member that waits has none", []probeResult{of("m1:3002", 0, 0), of("m2:3002", 7, 1)}, ""},
		{"two clusters", []probeResult{of("m1:3002", 7, 1), of("m2:3002", 8, 1)}, "m1:3002 belongs to cluster 7, but m2:3002 belongs to cluster 8"},
		{"two incarnations", []probeResult{gone, of("m1:3002", 7, 0), of("m2:3002", 7, 1)}, "different incarnations of cluster 7"},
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

// If the outcome of a request is unknown, the error must still say what went wrong.
func TestUnknownOutcomeSaysWhy(t *testing.T) {
	domain := metasrv.ErrOutcomeUnknown.With("Put may have been executed or not")
	if got := textWithCause(domain, errors.New("message too large")); got != "Put may have been executed or not: message too large" {
		t.Errorf("says %q", got)
	}
	if got := textWithCause(domain, domain); got != domain.Error() {
		t.Errorf("says %q", got)
	}
}
