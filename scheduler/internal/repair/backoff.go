package repair

import (
	"maps"
	"slices"
	"time"

	"github.com/metasrv/metasrv"
)

const (
	// freeRebuilds is how many damaged replicas of a region are rebuilt at once. The next one waits
	// for minRebuildDelay, and each further one twice as long, up to maxDoublings times.
	freeRebuilds, maxDoublings = 3, 5
	minRebuildDelay            = time.Minute
	// damageMemory is how long a region must be without new damage to start again.
	damageMemory = 2 * time.Hour
)

// DamageBackoff delays the rebuilds of regions whose replicas are damaged again and again.
type DamageBackoff map[metasrv.RegionID]damageHistory

type damageHistory struct {
	replicas []metasrv.ReplicaID
	lastAt   time.Time
}

// Record counts a damaged replica once.
func (b DamageBackoff) Record(region metasrv.RegionID, replica metasrv.ReplicaID, now time.Time) {
	if known := b[region].replicas; !slices.Contains(known, replica) {
		b[region] = damageHistory{replicas: append(known, replica), lastAt: now}
	}
}

// Wait returns the time until the next rebuild in a region.
func (b DamageBackoff) Wait(region metasrv.RegionID, now time.Time) time.Duration {
	h := b[region]
	if len(h.replicas) <= freeRebuilds {
		return 0
	}
	return max(0, minRebuildDelay<<min(len(h.replicas)-freeRebuilds-1, maxDoublings)-now.Sub(h.lastAt))
}

// Prune forgets the regions without recent damage.
func (b DamageBackoff) Prune(now time.Time) {
	maps.DeleteFunc(b, func(_ metasrv.RegionID, h damageHistory) bool { return now.Sub(h.lastAt) > damageMemory })
}
