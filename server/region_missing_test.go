package server

import (
	"testing"

	"google.golang.org/grpc/status"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// Operators may confuse the id of a table with the id of a region.
func TestMissingRegion(t *testing.T) {
	m := startLeader(t)
	m.createTable(t, "t", m.addDatanode(t, 1))
	for id, want := range map[uint64]string{
		1024:         `1024 is the id of table "greptime.public.t", not of a region. Its regions are 1024/0 to 1024/2`,
		7:            "no region has the id 7. The id of a region has its table and a number, such as 1024/0",
		1024<<32 | 3: `region 1024/3 does not exist: the regions of table "greptime.public.t" are 1024/0 to 1024/2`,
		1025 << 32:   "region 1025/0 does not exist: table 1025 does not exist",
	} {
		_, err := m.cluster().GetRegion(timeout(t), &metasrvpb.GetRegionRequest{RegionId: id})
		if got := status.Convert(err).Message(); got != want || refusalOf(err).Reason != "REGION_NOT_FOUND" {
			t.Errorf("GetRegion of %d says %q, want %q", id, got, want)
		}
		_, err = m.cluster().StartProcedure(timeout(t), &metasrvpb.StartProcedureRequest{
			Procedure: &metasrvpb.StartProcedureRequest_MigrateRegion{MigrateRegion: &metasrvpb.MigrateRegion{RegionId: id}},
		})
		if got := status.Convert(err).Message(); got != want || refusalOf(err).Reason != "REGION_NOT_FOUND" {
			t.Errorf("a migration of %d says %q, want %q", id, got, want)
		}
	}
}
