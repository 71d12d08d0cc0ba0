package monitor

import (
	"errors"
	"testing"
	"time"

	"github.com/metasrv/metasrv/internal/health"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm"
)

type isolatedMember struct{ Member }

func (isolatedMember) ID() string { return "a" }

func (isolatedMember) Members() []raftfsm.Member { return membersAt("a:1", "b:1") }

func (isolatedMember) PeerStatus() raftfsm.PeerStatus {
	return raftfsm.PeerStatus{SilentSince: map[string]time.Time{"b": {}}}
}

// A peer that fails a TLS handshake runs, so the advice must not be to start it.
func TestPeerWithTLSFailureIsNotSilent(t *testing.T) {
	expired := health.ToProtos([]health.Problem{health.PeerTLSFails("a", "b", health.TLSExpired, errors.New("expired"))})
	for want, status := range map[int]*metasrvpb.StatusResponse{0: {Problems: expired}, 1: {}} {
		if causes := New(isolatedMember{}, Sources{}).followerCluster(status).Causes; len(causes) != want {
			t.Errorf("with the problems %v, the causes are %v", status.GetProblems(), causes)
		}
	}
}

// leaderlessMember is one of three voters.
type leaderlessMember struct {
	Member
	silentSince map[string]time.Time
}

func (leaderlessMember) ID() string { return "a" }

func (leaderlessMember) Members() []raftfsm.Member {
	members := membersAt("a:1", "b:1", "c:1")
	for i := range members {
		members[i].Voter = true
	}
	return members
}

func (m leaderlessMember) PeerStatus() raftfsm.PeerStatus {
	return raftfsm.PeerStatus{SilentSince: m.silentSince}
}

// A recovery can lose writes, so a member that reaches a majority must not suggest it.
func TestRecoveryIsSuggestedOnlyWithoutAMajority(t *testing.T) {
	for name, test := range map[string]struct {
		silentSince map[string]time.Time
		want        health.Problem
	}{
		"all respond":            {map[string]time.Time{}, health.ElectionPending()},
		"one is silent":          {map[string]time.Time{"b": {}}, health.ElectionPending()},
		"two are silent":         {map[string]time.Time{"b": {}, "c": {}}, health.NoLeader()},
		"before the first check": {nil, health.NoLeader()},
	} {
		got := New(leaderlessMember{silentSince: test.silentSince}, Sources{}).followerCluster(&metasrvpb.StatusResponse{}).ProbeProblems
		if len(got) != 1 || got[0].String() != test.want.String() {
			t.Errorf("%s: got %v, want %v", name, got, test.want)
		}
	}
}
