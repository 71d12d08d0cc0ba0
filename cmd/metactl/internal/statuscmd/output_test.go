package statuscmd

import (
	"context"
	"errors"
	"testing"

	"github.com/metasrv/metasrv/cmd/metactl/internal/probe"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// A member that had too little time to respond may be the metasrv leader. The error must say only
// what is known.
func TestWhatIsKnownOfTheLeader(t *testing.T) {
	follower := func(id, leader string, term uint64) probe.Result {
		s := &metasrvpb.StatusResponse{Member: &metasrvpb.Member{Id: id, Voter: true}, Term: term}
		if leader != "" {
			s.Leader = &metasrvpb.Member{Id: leader}
		}
		return probe.Result{Endpoint: id + ":3002", ID: id, Status: s}
	}
	slow := func(id string) probe.Result {
		return probe.Result{Endpoint: id + ":3002", ID: id, Err: context.DeadlineExceeded}
	}
	gone := probe.Result{Endpoint: "m3:3002", Err: errors.New("dial tcp: connect: connection refused")}
	for _, test := range []struct {
		name    string
		results []probe.Result
		want    string
		line    string
	}{
		{"nobody leads", []probe.Result{follower("m1", "", 3), follower("m2", "", 3), gone}, probe.MsgNoLeader, "none"},
		{
			"others follow one that is slow", []probe.Result{follower("m1", "m2", 3), slow("m2")},
			"the metasrv leader m2 does not respond", "not known",
		},
		{
			"the newest term counts", []probe.Result{follower("m1", "m2", 3), follower("m3", "", 4), gone},
			probe.MsgNoLeader, "none",
		},
		{
			"one was too slow to say", []probe.Result{follower("m1", "", 3), slow("m2"), {Endpoint: "m3:3002", Err: context.DeadlineExceeded}},
			"no metasrv leader was found; m2, m3:3002 did not respond in time, and may be the leader", "not known",
		},
	} {
		t.Run(test.name, func(t *testing.T) {
			if got := probe.MissingLeaderText(test.results); got != test.want {
				t.Errorf("says %q, want %q", got, test.want)
			}
			if got := leaderLine(test.results); got != test.line {
				t.Errorf("status shows leader %q, want %q", got, test.line)
			}
		})
	}
}
