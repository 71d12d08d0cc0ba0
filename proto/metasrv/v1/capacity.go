package metasrvpb

import "math"

// Cores returns the number of cores, or 0 if it is unknown. A node with a fraction of a core rounds
// cpu_cores up, and has the exact number in ccus_per_second.
func (x *Capacity) Cores() float64 {
	whole, exact := float64(x.GetCpuCores()), float64(x.GetCcusPerSecond())/1000
	if math.Ceil(exact) == whole {
		return exact
	}
	return whole
}
