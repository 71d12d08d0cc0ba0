// Package statehash compares the hashes that replicas take of their states at the same log entry.
// It lives in the memory of the metasrv leader. Datanodes report their last hashes on each new
// stream, so the next leader finds the same differences.
package statehash

import (
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/metasrv/metasrv"
)

const (
	// retention is how long hashes without a difference are kept at least. They expire by twice
	// that time, so only recently verified regions cost memory.
	retention = time.Hour
	// maxHashesOfRegion limits the hashes of one region, which include those of removed replicas.
	maxHashesOfRegion = 16
)

// Hash is the hash of a replica's state at the log entry Seq.
type Hash struct {
	Replica  metasrv.ReplicaID
	Seq, Sum uint64
	// Failure is why there is no Sum, or nil.
	Failure *string
}

// Hashes has at most one hash of each replica of a region. It is immutable.
type Hashes []Hash

// Of returns the hash of a replica, or the zero Hash.
func (all Hashes) Of(replica metasrv.ReplicaID) Hash {
	if i := slices.IndexFunc(all, func(h Hash) bool { return h.Replica == replica }); i >= 0 {
		return all[i]
	}
	return Hash{}
}

func (all Hashes) filter(keep func(Hash) bool) Hashes {
	return slices.DeleteFunc(slices.Clone(all), func(h Hash) bool { return !keep(h) })
}

func (all Hashes) with(added Hash) Hashes {
	others := all.filter(func(h Hash) bool { return h.Replica != added.Replica })
	return slices.Concat(others[max(0, len(others)+1-maxHashesOfRegion):], Hashes{added})
}

func (all Hashes) differ() bool {
	return slices.ContainsFunc(all, func(h Hash) bool { return h.Sum != all[0].Sum })
}

// Odd compares the hashes of one entry, and returns the existing replicas outside the majority.
// Without a majority, it returns all existing replicas if they differ.
func (all Hashes) Odd(exists func(metasrv.ReplicaID) bool) (odd Hashes, hasMajority bool) {
	existing := all.filter(func(h Hash) bool { return exists(h.Replica) })
	for _, candidate := range all {
		dissents := func(h Hash) bool { return h.Sum != candidate.Sum }
		if 2*len(all.filter(dissents)) < len(all) {
			return existing.filter(dissents), true
		}
	}
	if existing.differ() {
		return existing, false
	}
	return nil, false
}

// Registry has the last hashes of replicas. It is safe for concurrent use. The zero value is empty.
type Registry struct {
	mu sync.Mutex
	// recent has the regions with a report since rotatedAt, and older those of the period before.
	recent, older map[metasrv.RegionID]Hashes
	rotatedAt     time.Time
	// differences has the hashes of the last entry at which a region's replicas have differed.
	differences map[metasrv.RegionID]Hashes
}

// Record stores the hashes of a heartbeat, and expires old ones.
func (g *Registry) Record(hashes map[metasrv.RegionID]Hash, now time.Time) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.differences == nil {
		g.differences = map[metasrv.RegionID]Hashes{}
	}
	if now.Sub(g.rotatedAt) >= retention {
		g.recent, g.older, g.rotatedAt = map[metasrv.RegionID]Hashes{}, g.recent, now
	}
	for region, h := range hashes {
		g.recent[region] = g.last(region).with(h)
		if h.Failure == nil {
			g.compare(region, h)
		}
	}
}

// compare updates the difference of a region for a new hash. g.mu is held.
func (g *Registry) compare(region metasrv.RegionID, added Hash) {
	known := g.differences[region]
	peers := g.recent[region].filter(func(h Hash) bool { return h.Seq == added.Seq && h.Failure == nil })
	switch {
	case len(known) > 0 && added.Seq < known[0].Seq:
	case len(known) > 0 && added.Seq == known[0].Seq:
		g.differences[region] = known.with(added)
	case peers.differ():
		g.differences[region] = peers
	case agreeAgain(known, peers):
		delete(g.differences, region)
	}
}

// agreeAgain reports whether each sum in a difference has a replica among the later, equal hashes.
func agreeAgain(difference, equal Hashes) bool {
	compared := difference.filter(func(h Hash) bool { return equal.Of(h.Replica).Seq != 0 })
	return !slices.ContainsFunc(difference, func(h Hash) bool {
		return !slices.ContainsFunc(compared, func(other Hash) bool { return other.Sum == h.Sum })
	})
}

func (g *Registry) last(region metasrv.RegionID) Hashes {
	if hashes, ok := g.recent[region]; ok {
		return hashes
	}
	return g.older[region]
}

// Last returns the last hashes of a region's replicas.
func (g *Registry) Last(region metasrv.RegionID) Hashes {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.last(region)
}

// Differences returns the hashes that differ, by region. Their replicas may be gone.
func (g *Registry) Differences() map[metasrv.RegionID]Hashes {
	g.mu.Lock()
	defer g.mu.Unlock()
	return maps.Clone(g.differences)
}

// Forget deletes a result of Differences whose odd replicas are gone, unless it has changed since.
func (g *Registry) Forget(region metasrv.RegionID, difference Hashes) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if slices.Equal(g.differences[region], difference) {
		delete(g.differences, region)
	}
}
