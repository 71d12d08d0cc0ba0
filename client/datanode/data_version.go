package datanode

import (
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
		return metasrv.InvalidArgument("DataVersions", "is %d to %d, but Lowest must be at least 1, and at most Highest", v.Lowest, v.Highest)
	}
	return nil
}
