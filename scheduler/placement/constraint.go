package placement

import "strings"

// Constraints is a bit set of placement constraints. Higher bits are more important, so the
// numerically smaller of two sets of violations is less severe.
type Constraints uint16

// The constraints, from the least important to the most important.
const (
	// Hosts, Racks and Zones require a region's replicas to span as many hosts, racks and zones as
	// possible.
	Hosts Constraints = 1 << iota
	Racks
	Zones
	// LeaderRules are the placement rules for region leaders.
	LeaderRules
	// SpreadRules are the placement rules that spread replicas over the values of a label.
	SpreadRules
	// KnownCapacity requires a replica that reserves throughput to be on a node of known capacity.
	KnownCapacity
	// Reservations requires a node to have enough capacity for its load and its reserved
	// throughput.
	Reservations
	// DiskHeadroom requires a node's disk usage to be at most DiskNearlyFullRatio.
	DiskHeadroom
	// LabelRules are the placement rules that require or forbid labels for all replicas.
	LabelRules
	// DiskSpace requires a node's disk usage to be below DiskFullRatio.
	DiskSpace
	// NotDraining requires a node to be neither draining nor drained.
	NotDraining
	// Abilities requires a node to have the abilities, the store and the data version that the
	// region's table requires.
	Abilities
)

const (
	// FailureDomains is the set of all failure domain constraints.
	FailureDomains = Hosts | Racks | Zones
	// AllRules is the set of all constraints that come from placement rules.
	AllRules = LeaderRules | SpreadRules | LabelRules
	// HardConstraints is the set of constraints that a new replica must not violate. As an
	// exception, LabelRules may be violated to repair a region that has only one replica left.
	HardConstraints = LabelRules | DiskSpace | NotDraining | Abilities
)

// The used fractions of a disk at which a node violates DiskHeadroom and DiskSpace, respectively.
const (
	DiskNearlyFullRatio = 0.85
	DiskFullRatio       = 0.98
)

// HasAny reports whether c contains any constraint in mask.
func (c Constraints) HasAny(mask Constraints) bool { return c&mask != 0 }

var violationTexts = [...]string{
	"two replicas would share a host", "two replicas would share a rack", "two replicas would share a zone",
	"a placement rule doesn't let it lead", "a placement rule spreads the replicas wider",
	"it reports no capacity for the reservation", "its capacity is reserved or used", "its disk would be above 85 %",
	"a placement rule forbids it", "its disk would be full", "it is drained, or being drained",
	"it lacks an ability that the table requires, or its data version",
}

// String describes each constraint in c as a violation, most important first.
func (c Constraints) String() string {
	var texts []string
	for i := len(violationTexts) - 1; i >= 0; i-- {
		if c.HasAny(1 << i) {
			texts = append(texts, violationTexts[i])
		}
	}
	return strings.Join(texts, "; ")
}
