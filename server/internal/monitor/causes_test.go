package monitor

import (
	"errors"
	"testing"
	"time"

	"github.com/metasrv/metasrv/internal/health"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm"
)

// A peer that fails a TLS handshake runs, so the advice must not be to start it.
func TestPeerWithTLSFailureIsNotSilent(t *testing.T) {
	expired := health.ToProtos([]health.Problem{health.PeerTLSFails("a", "b", health.TLSExpired, errors.New("expired"))})
	s := &snapshot{id: "a", members: membersAt("a:1", "b:1"), peers: raftfsm.PeerStatus{SilentSince: map[string]time.Time{"b": {}}}}
	for want, status := range map[int]*metasrvpb.StatusResponse{0: {Problems: expired}, 1: {}} {
		if causes := s.followerCluster(status).Causes; len(causes) != want {
			t.Errorf("with the problems %v, the causes are %v", status.GetProblems(), causes)
		}
	}
}

// A recovery can lose writes, so a member that reaches a majority must not suggest it.
func TestRecoveryIsSuggestedOnlyWithoutAMajority(t *testing.T) {
	voters := membersAt("a:1", "b:1", "c:1")
	for i := range voters {
		voters[i].Voter = true
	}
	for name, test := range map[string]struct {
		silentSince map[string]time.Time
		want        health.Problem
	}{
		"all respond":            {map[string]time.Time{}, health.ElectionPending()},
		"one is silent":          {map[string]time.Time{"b": {}}, health.ElectionPending()},
		"two are silent":         {map[string]time.Time{"b": {}, "c": {}}, health.NoLeader()},
		"before the first check": {nil, health.NoLeader()},
	} {
		s := &snapshot{id: "a", members: voters, peers: raftfsm.PeerStatus{SilentSince: test.silentSince}}
		got := s.followerCluster(&metasrvpb.StatusResponse{}).ProbeProblems
		if len(got) != 1 || got[0].String() != test.want.String() {
			t.Errorf("%s: got %v, want %v", name, got, test.want)
		}
	}
}
