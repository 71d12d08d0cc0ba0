package watermark

import (
	"testing"

	"github.com/metasrv/metasrv/heartbeat"
	"github.com/metasrv/metasrv/heartbeat/succession"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

func TestIsAbove(t *testing.T) {
	split := &metasrvpb.Lineage{Sources: []*metasrvpb.SourceRegion{{RegionId: 1}}}
	for name, c := range map[string]struct {
		report  heartbeat.RegionReport
		lineage *metasrvpb.Lineage
		want    bool
	}{
		"equal":                 {report: heartbeat.RegionReport{LeaderEpoch: 2, LogEpoch: 2, LogSequence: 10}},
		"shorter":               {report: heartbeat.RegionReport{LeaderEpoch: 3, LogEpoch: 2, LogSequence: 9}, want: true},
		"longer, older epoch":   {report: heartbeat.RegionReport{LeaderEpoch: 1, LogEpoch: 1, LogSequence: 12}, want: true},
		"empty":                 {report: heartbeat.RegionReport{LeaderEpoch: 1}, want: true},
		"not read yet":          {},
		"rows without a log":    {report: heartbeat.RegionReport{LeaderEpoch: 2, Rows: 5}},
		"only rows of a source": {report: heartbeat.RegionReport{LeaderEpoch: 2, Rows: 5}, lineage: split, want: true},
	} {
		region := &storagepb.RegionRecord{Lineage: c.lineage}
		Raise(region, succession.LogPosition{Epoch: 2, Sequence: 10})
		Raise(region, succession.LogPosition{Epoch: 1, Sequence: 11}) // no effect
		if got := IsAbove(region, c.report); got != c.want {
			t.Errorf("%s: got %v", name, got)
		}
	}
}
