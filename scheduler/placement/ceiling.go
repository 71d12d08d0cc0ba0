package placement

// Ceiling limits how much of a node may be used once it has a new replica.
type Ceiling struct {
	// Disk and Writes are fractions of the disk and of the write capacity. 0 means no limit.
	Disk, Writes float64
}

// AllowsDisk reports whether a disk of the given size may have that much used. A size of 0 is
// unknown.
func (c Ceiling) AllowsDisk(used, size float64) bool {
	return c.Disk == 0 || size == 0 || used <= c.Disk*size
}

// AllowsWrites reports whether added writes fit beside the current ones. A capacity of 0 is
// unknown.
func (c Ceiling) AllowsWrites(current, added, capacity float64) bool {
	return c.Writes == 0 || capacity == 0 || added == 0 || current+added <= c.Writes*capacity
}
