package console

import (
	"testing"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

func TestTitlesOfRepartitions(t *testing.T) {
	const a, split = 1024 << 32, metasrvpb.ProcedureKind_PROCEDURE_KIND_SPLIT_REGION
	for want, r := range map[string]*metasrvpb.Procedure{
		"Split region 1024/0 at 'm' into region 1024/1 and region 1024/2": {Kind: split, SourceRegionIds: []uint64{a}, TargetRegionIds: []uint64{a + 1, a + 2}, SplitAt: "'m'"},

		"Merge region 1024/0 and region 1024/1": {Kind: metasrvpb.ProcedureKind_PROCEDURE_KIND_MERGE_REGIONS, SourceRegionIds: []uint64{a, a + 1}},
		"Split all regions":                     {Kind: split, SourceRegionIds: []uint64{a, a + 1, a + 2}},
		"Truncate all regions":                  {Kind: metasrvpb.ProcedureKind_PROCEDURE_KIND_TRUNCATE_TABLE, SourceRegionIds: []uint64{a}},
	} {
		if got := new(page).procedureEvent(r).Title; got != want {
			t.Errorf("the title is %q, want %q", got, want)
		}
	}
}
