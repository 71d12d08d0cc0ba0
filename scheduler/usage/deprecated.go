package usage

// Pace is the former name of CPUEfficiency.
//
// Deprecated: Use CPUEfficiency.
func (c *Capacities) Pace(node int, m Measured) (pace float64, ok bool) {
	return c.CPUEfficiency(node, m)
}

// Basis is the former name of CapacitySource.
//
// Deprecated: Use CapacitySource.
type Basis = CapacitySource
