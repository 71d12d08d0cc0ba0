package leader

import (
	"testing"

	datanodepb "github.com/metasrv/metasrv/proto/metasrv/datanode/v1"
)

// The restarted leader has found equal logs, so it goes on with entry 6 of the same epoch.
func TestOfferOfAnEarlierLeaderProcessIsRefused(t *testing.T) {
	var s Staging
	end := Position{2, 5}
	late := &datanodepb.Route{LeaderEpoch: 2, LogSequence: new(uint64(6)), StageToken: s.Token()}
	if lost := s.Follow(&datanodepb.Route{LeaderEpoch: 2, LogSequence: new(end.Seq)}, 2, end); lost != 0 {
		t.Fatalf("the comparison is refused because of entry %d", lost)
	}
	if s.Begin(late, 2, end) {
		t.Error("the follower stages a write that the leader has lost")
	}
	late.StageToken = s.Token()
	if !s.Begin(late, 2, end) {
		t.Error("the follower refuses the new token")
	}
}
