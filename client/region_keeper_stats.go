package client

// KeeperStats holds the statistics of a RegionKeeper, for metrics.
type KeeperStats struct {
	// Led is the number of regions that the node leads. Covered is the number of these regions that
	// have a lease at the moment.
	Led, Covered int
	// Lapsed is the number of regions whose lease has expired. BeginWrite fails until it is
	// renewed.
	Lapsed int
	// Lapses counts how often a region's lease was renewed only after it had expired. It never
	// decreases.
	Lapses uint64
}

// Stats returns the current statistics. Its cost is linear in the number of regions that the node
// leads.
func (k *RegionKeeper) Stats() KeeperStats {
	k.mu.Lock()
	defer k.mu.Unlock()
	s := KeeperStats{Lapses: k.lapses}
	now := int64(k.now())
	for _, l := range k.leaderships {
		s.Led++
		switch until := l.leaseExpiry.Load(); {
		case now < until:
			s.Covered++
		case until != 0:
			s.Lapsed++
		}
	}
	return s
}
