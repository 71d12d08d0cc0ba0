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
