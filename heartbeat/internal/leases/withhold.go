package leases

import (
	"iter"
	"maps"
	"time"

	"github.com/metasrv/metasrv"
)

// withheldRegion tracks a region whose lease renewal is blocked while its leader is replaced.
type withheldRegion struct {
	// refs counts the Withhold calls not yet matched by Resume.
	refs int
	// until is the expiry of the last lease that covers the region.
	until time.Time
	// since is when the withholding began.
	since time.Time
	// stopping is true if the node was stopping, on its current stream, when the withholding began.
	// Such a node gives the region up when it takes a lease for a request after sequence.
	stopping bool
	sequence uint64
}

// Withhold excludes region from future leases, and returns the expiry of its last lease. Only the
// first of nested calls uses the other arguments. until is that expiry, and stopping is true if the
// node has announced a stop. sequence is then its last request.
func (n *Node) Withhold(region metasrv.RegionID, now, until time.Time, stopping bool, sequence uint64) time.Time {
	if n.withheld == nil {
		n.withheld = make(map[metasrv.RegionID]withheldRegion)
	}
	w := n.withheld[region]
	if w.refs == 0 {
		w = withheldRegion{until: until, since: now, stopping: stopping, sequence: sequence}
	}
	w.refs++
	n.withheld[region] = w
	return w.until
}

// Resume undoes one call of Withhold.
func (n *Node) Resume(region metasrv.RegionID) {
	w := n.withheld[region]
	w.refs--
	n.withheld[region] = w
	if w.refs <= 0 {
		delete(n.withheld, region)
	}
}

// WithheldUntil returns the expiry of a region's last lease, or false if the region is not
// withheld.
func (n *Node) WithheldUntil(region metasrv.RegionID) (time.Time, bool) {
	w, withheld := n.withheld[region]
	return w.until, withheld
}

// WithheldFor returns how long a withheld region waits for its last lease, from start to end.
func (n *Node) WithheldFor(region metasrv.RegionID) time.Duration {
	w := n.withheld[region]
	return w.until.Sub(w.since)
}

// WithheldRegions iterates over the withheld regions.
func (n *Node) WithheldRegions() iter.Seq[metasrv.RegionID] { return maps.Keys(n.withheld) }

// WithheldCount returns the number of withheld regions.
func (n *Node) WithheldCount() int { return len(n.withheld) }
