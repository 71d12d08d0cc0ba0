package datanode

import (
	"strings"
	"testing"

	"github.com/metasrv/metasrv/examples/tsdb/store"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// TestSetBackLeaderGivesUp checks a region leader whose follower has more of the leader's own
// writes. So the leader's folder is an older copy. The leader gives up this epoch, and metasrv
// elects another replica. It may lead in a later epoch.
func TestSetBackLeaderGivesUp(t *testing.T) {
	t.Parallel()
	g := newLedRegion(t)
	g.resumeLeading()
	l := g.leadership()
	if err := l.checkNotRolledBack(11, store.Position{Epoch: 2, Seq: 7}); err != nil || g.leadership() == nil {
		t.Fatalf("a write of an earlier epoch, which the leader takes back: %v", err)
	}
	if err := l.checkNotRolledBack(11, store.Position{Epoch: 3, Seq: 7}); err == nil || !strings.Contains(err.Error(), "older copy") || g.leadership() != nil {
		t.Fatalf("a follower has write 7 of this epoch, the leader has none: %v", err)
	}
	if stat := g.service.heartbeatReport().RegionStats[0]; !stat.GetDemoted() {
		t.Error("metasrv is told that the replica leads")
	}
	promote := func(epoch uint64) error {
		return g.service.promote(t.Context(), &metasrvpb.PromoteRegion{ReplicaId: 10, Config: &metasrvpb.RegionConfig{
			RegionId: uint64(testRegion), LeaderEpoch: epoch, ConfVersion: 2, LeaderReplicaId: 10,
		}})
	}
	if err := promote(3); err == nil || !strings.Contains(err.Error(), "older copy") {
		t.Errorf("it is told to lead in the same epoch: %v, want a refusal that names the older copy", err)
	}
	if err := promote(4); err != nil || g.leadership() == nil {
		t.Errorf("it is told to lead in a later epoch: %v", err)
	}
}
