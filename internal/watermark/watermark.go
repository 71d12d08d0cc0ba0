// Package watermark reads and changes the low watermark of a region: a log position that all its
// in-sync replicas had when a replica was last removed. A replica below it is on an old disk. If
// that replica led, its new writes would pass for the rows of the removed one (rule 30).
//
// A region in a shared store has the last report of an earlier owner instead. Its next owner makes
// the comparison, so IsAbove doesn't apply.
package watermark

import (
	"github.com/metasrv/metasrv/heartbeat"
	"github.com/metasrv/metasrv/heartbeat/succession"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
)

// MinVersion is the command version that introduced low watermarks, recoveries and forks.
const MinVersion = 5

// SharedMinVersion is the command version that introduced the low watermarks of shared regions.
const SharedMinVersion = 6

// NeedsSharedMinVersion reports whether c has a low watermark for a new replica.
func NeedsSharedMinVersion(c *storagepb.RegionChange) bool {
	return IsSet(c.GetReassign()) || IsSet(c.GetAddReplica()) || IsSet(c.GetRecreate())
}

// NeedsMinVersion reports whether c has a low watermark, a recovery, a fork or a reassignment.
func NeedsMinVersion(c *storagepb.RegionChange) bool {
	return IsSet(c.GetRemoveReplica()) || c.GetElect().GetAcceptDataLoss() || c.GetRecreate() != nil || c.GetSetInSync().GetFork() != nil ||
		c.GetReassign() != nil
}

// Message is a record or a command with a low watermark.
type Message interface {
	GetWatermarkEpoch() uint64
	GetWatermarkSequence() uint64
}

// Of returns the low watermark in m.
func Of(m Message) succession.LogPosition {
	return succession.LogPosition{Epoch: m.GetWatermarkEpoch(), Sequence: m.GetWatermarkSequence()}
}

// IsSet reports whether m has a low watermark.
func IsSet(m Message) bool { return Of(m) != succession.LogPosition{} }

// Raise sets the low watermark of region to the given position, unless it is higher already.
func Raise(region *storagepb.RegionRecord, to succession.LogPosition) {
	if to.Compare(Of(region)) > 0 {
		region.WatermarkEpoch, region.WatermarkSequence = to.Epoch, to.Sequence
	}
}

// Clear removes the low watermark of a region whose next leader may lack acknowledged writes.
func Clear(region *storagepb.RegionRecord) { region.WatermarkEpoch, region.WatermarkSequence = 0, 0 }

// IsAbove reports whether the low watermark of region is above the reported log of a replica. It
// returns false if the report doesn't tell where the log ends.
func IsAbove(region *storagepb.RegionRecord, report heartbeat.RegionReport) bool {
	// A datanode needn't report its log. But a target of a split has rows before it has a log.
	unreported := report.Log() == succession.LogPosition{} && report.Rows > 0 && len(region.GetLineage().GetSources()) == 0
	return report.LeaderEpoch != 0 && !unreported && Of(region).Compare(report.Log()) > 0
}
