package health

import (
	"strings"
	"testing"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// A region can't be written because a disk is full. That disk may have its only complete copy. So
// the problem must neither call the region lost, nor advise to replace the disk.
func TestFullDiskIsKept(t *testing.T) {
	r := &metasrvpb.RegionRemedy{Step: metasrvpb.RegionStep_REGION_STEP_MEND_DISK, NodeId: 4, Regions: 2}
	for _, p := range []Problem{RegionsLost(2, r), RegionsUnwritable(2, r)} {
		if text := p.String(); strings.Contains(text, "lost") || strings.Contains(text, "replace") || !strings.Contains(text, "Keep its data") {
			t.Errorf("the problem is %q", text)
		}
	}
}

func TestOldDiskIsAdvisedOnlyIfItsRowsAreNeeded(t *testing.T) {
	r := &metasrvpb.RegionRemedy{Step: metasrvpb.RegionStep_REGION_STEP_RETURN_STORAGE, NodeId: 4, Regions: 2, StorageUuid: "4f2a"}
	for lost, want := range []string{"metasrv rebuilds its replicas", "with the disk that it had before"} {
		for _, p := range regionProblems(&metasrvpb.StatsResponse{
			UnservedRegions: uint64(lost), LostRegions: uint64(lost), LostRemedy: r,
			ShortRegions: 2, ShortRemedy: r, ReadOnlyRegions: new(uint64(2)), ReadOnlyRemedy: r,
		}, false) {
			if text := p.String(); !strings.Contains(text, want) {
				t.Errorf("got %q, want %q", text, want)
			}
		}
	}
}
