package nodehealth

import (
	"testing"
	"time"

	"github.com/metasrv/metasrv"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// newTerm is the first seconds of a metasrv leader.
type newTerm struct {
	*Registry
	now time.Time
}

func beginTerm() *newTerm {
	began := time.Unix(1000, 0)
	return &newTerm{Registry: NewRegistry(began, func() time.Duration { return time.Second }), now: began}
}

// beat records a heartbeat of a node whose pings to some peers have failed for 3 s.
func (n *newTerm) beat(id metasrv.NodeID, unreachable ...uint64) {
	report := &metasrvpb.HealthReport{Pings: true}
	for _, peer := range unreachable {
		report.UnreachablePeers = append(report.UnreachablePeers, &metasrvpb.UnreachablePeer{NodeId: peer, DurationMs: 3000})
	}
	n.RecordNode(id, Node{Incarnation: 1, Report: report, ReportedAt: n.now})
}

// Node 1 was cut off together with the last metasrv leader, and has asked to drop both followers.
func TestChangesOfANodeThatReturnsWaitForTheirWithdrawal(t *testing.T) {
	term := beginTerm()
	for second, wantHeld := range []bool{true, true, true, false} {
		term.beat(2)
		term.beat(3)
		if second == 0 {
			term.beat(1, 2, 3)
		} else {
			term.beat(1)
		}
		if held := term.AwaitsVerdict(1, term.now); held != wantHeld {
			t.Errorf("after %d s, the changes wait: %t", second, held)
		}
		term.now = term.now.Add(time.Second)
	}
}

// The nodes 2 and 3 were cut off together with the last metasrv leader.
func TestNodesThatNeverReportHoldChangesOnlyAtTheStartOfATerm(t *testing.T) {
	term := beginTerm()
	for second, wantHeld := range []bool{true, true, true, false} {
		term.beat(1, 2, 3)
		if held := term.AwaitsVerdict(1, term.now); held != wantHeld {
			t.Errorf("after %d s, the changes wait: %t", second, held)
		}
		term.now = term.now.Add(time.Second)
	}
}
