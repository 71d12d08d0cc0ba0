package console

import (
	"testing"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

func TestOutageCountsEachTableOnce(t *testing.T) {
	tables := func(total uint64, names ...string) *metasrvpb.RegionRemedy {
		return &metasrvpb.RegionRemedy{Tables: &metasrvpb.NameSample{Total: total, Names: names}}
	}
	for want, s := range map[string]*metasrvpb.StatsResponse{
		"some tables":                         {UnservedRegions: 1}, // from an earlier release
		"regions in 3 of 50 tables":           {LostRemedy: tables(2, "a", "b"), ReadOnlyRemedy: tables(2, "b", "c")},
		"regions in 30 of 50 tables":          {LostRemedy: tables(0), UnservedRemedy: tables(30, "a")},
		"regions in at least 30 of 50 tables": {LostRemedy: tables(1, "z"), UnservedRemedy: tables(30, "a")},
	} {
		page := overviewPage{Health: &panel[*metasrvpb.GetHealthResponse]{}}
		s.Tables, page.Health.Data = 50, &metasrvpb.GetHealthResponse{Stats: s}
		if got := page.OutageExtent(); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
