package placement

import "strings"

// Constraints is a bit set of constraints. Higher bits are more important. So a caller that must
// violate constraints chooses the numerically smallest set.
type Constraints uint16

// The constraints, from the least important to the most important.
const (
	// Hosts, Racks and Zones ask that the replicas of a region use as many of them as possible.
	Hosts Constraints = 1 << iota
	Racks
	Zones
	// LeaderRules are the placement rules for region leaders.
	LeaderRules
	// SpreadRules are the placement rules that spread replicas over the values of a label.
	SpreadRules
	// KnownCapacity asks that the node of a replica with a reservation reports its capacity.
	KnownCapacity
	// Reservations asks that no load takes the throughput that tables have reserved.
	Reservations
	// DiskHeadroom asks that a disk is at most NearlyFull.
	DiskHeadroom
	// LabelRules are the placement rules that require or forbid labels for all replicas.
	LabelRules
	// DiskSpace asks that a disk is less than Full.
	DiskSpace
	// NoDrain asks that a node is neither drained nor being drained.
	NoDrain
)

const (
	// Domains are the failure domains.
	Domains = Hosts | Racks | Zones
	// AllRules are the placement rules.
	AllRules = LeaderRules | SpreadRules | LabelRules
	// Hard are the constraints that no new replica violates. LabelRules may be violated only for
	// the second copy of a region.
	Hard = LabelRules | DiskSpace | NoDrain
)

// The disk usages at which a node violates DiskHeadroom and DiskSpace.
const (
	NearlyFull = 0.85
	Full       = 0.98
)

// Has reports whether the set has any of some constraints.
func (c Constraints) Has(some Constraints) bool { return c&some != 0 }

var violationTexts = [...]string{
	"two replicas would share a host", "two replicas would share a rack", "two replicas would share a zone",
	"a placement rule doesn't let it lead", "a placement rule spreads the replicas wider",
	"it reports no capacity for the reservation", "its capacity is reserved or used", "its disk would be above 85 %",
	"a placement rule forbids it", "its disk would be full", "it is drained, or being drained",
}

// String explains why a node violates the constraints. The most important one comes first.
func (c Constraints) String() string {
	var texts []string
	for i := len(violationTexts) - 1; i >= 0; i-- {
		if c.Has(1 << i) {
			texts = append(texts, violationTexts[i])
		}
	}
	return strings.Join(texts, "; ")
}
