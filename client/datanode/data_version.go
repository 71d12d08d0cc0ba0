package datanode

import (
	"errors"
	"fmt"

	"github.com/metasrv/metasrv"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// DataVersions is the range of data versions that a program supports. A data version numbers the
// program's own commands, rules and snapshots. The zero value declares nothing, and stands for
// version 1.
type DataVersions struct {
	Lowest, Highest uint32
}

// IsDeclared reports whether v is not the zero value.
func (v DataVersions) IsDeclared() bool { return v != DataVersions{} }

// Supports reports whether version is in the range.
func (v DataVersions) Supports(version uint32) bool {
	return max(1, v.Lowest) <= version && version <= max(1, v.Highest)
}

// String returns the range for messages, such as "version 1" or "versions 1 to 3".
func (v DataVersions) String() string {
	if v.Lowest == v.Highest {
		return fmt.Sprint("version ", max(1, v.Highest))
	}
	return fmt.Sprintf("versions %d to %d", v.Lowest, v.Highest)
}

// Proto returns the range for a NodeInfo, or nil for the zero value.
func (v DataVersions) Proto() *metasrvpb.DataVersionRange {
	if !v.IsDeclared() {
		return nil
	}
	return &metasrvpb.DataVersionRange{Lowest: v.Lowest, Highest: v.Highest}
}

func (v DataVersions) validate() error {
	if v.IsDeclared() && (v.Lowest == 0 || v.Lowest > v.Highest) {
		return metasrv.InvalidArgument("DataVersions", "Lowest is %d and Highest is %d, but Lowest must be from 1 to Highest", v.Lowest, v.Highest)
	}
	return nil
}

// BlockedError says that a program can't apply the log of a region, although its files are intact.
type BlockedError struct {
	// NeededDataVersion is a version that the program lacks, or 0.
	NeededDataVersion uint32
	// NeededBuild is the build that has applied the write, or may have, if it is known.
	NeededBuild string
	// NeedsSnapshot is true if the state has a wrong outcome. Only a snapshot ends that.
	NeedsSnapshot bool
	Cause         string
}

// Error returns the cause, and what the region needs.
func (e *BlockedError) Error() string {
	switch {
	case e.NeedsSnapshot:
		return e.Cause + "; it needs a snapshot from another replica"
	case e.NeededDataVersion != 0:
		return fmt.Sprintf("%s; it needs a build that supports data version %d", e.Cause, e.NeededDataVersion)
	case e.NeededBuild != "":
		return fmt.Sprintf("%s; build %s must run first", e.Cause, e.NeededBuild)
	}
	return e.Cause + "; the release that ran before must run first"
}

// AddTo adds the replica to a report. It leaves the cause out if the report has many already.
func (e *BlockedError) AddTo(report *metasrvpb.ProgramReport, region metasrv.RegionID, replica metasrv.ReplicaID) {
	blocked := &metasrvpb.BlockedReplica{
		RegionId: uint64(region), ReplicaId: uint64(replica), NeededDataVersion: e.NeededDataVersion, NeededBuild: e.NeededBuild,
		NeedsSnapshot: e.NeedsSnapshot,
	}
	if len(report.Blocked) < maxDamageTexts {
		blocked.Cause = errorText(errors.New(e.Cause))
	}
	report.Blocked = append(report.Blocked, blocked)
}

// DataVersionsOf converts the range in a message, which may be nil.
func DataVersionsOf(r *metasrvpb.DataVersionRange) DataVersions {
	return DataVersions{Lowest: r.GetLowest(), Highest: r.GetHighest()}
}
