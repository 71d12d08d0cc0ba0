package shared

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/metasrv/metasrv"
)

const (
	// maxFailedDeletions is the number of failed deletions of probes in a row that is reported.
	maxFailedDeletions = 10
	// outageMemory is how long a failed probe explains the first failure of a region's upkeep.
	outageMemory = 90 * time.Second
	// upkeepMemory is how long a region's failure is reported. An idle region makes no further
	// attempt, and its log doesn't grow.
	upkeepMemory = 5 * time.Minute
)

// ReportUpkeep tells the Node the outcome of a checkpoint and of the deletions that follow it. err
// is nil after a success. Retry transient errors first. While failures last, metactl status reports
// them. ReportUpkeep doesn't block, and does nothing unless the region is open.
func (i RegionInfo) ReportUpkeep(err error) {
	if i.owner != nil {
		i.owner.reportUpkeep(err)
	}
}

// ReportUpkeep is like RegionInfo.ReportUpkeep, for work that belongs to no region.
func (n *Node[R]) ReportUpkeep(err error) {
	n.health.upkeep.noteRegion(context.Background(), 0, err)
}

func (o *opening[R]) reportUpkeep(err error) {
	o.node.health.upkeep.noteRegion(o.ctx, o.info.Region, err)
}

// upkeep decides whether checkpoints or deletions keep failing. It is safe for concurrent use.
type upkeep struct {
	mu sync.Mutex
	// regions has the regions whose last upkeep has failed. Region 0 stands for the node.
	regions map[metasrv.RegionID]upkeepFailure
	// failedDeletions counts the failed deletions of probes since the last successful one.
	failedDeletions int
	deletionErr     error
	probeFailedAt   time.Time
}

type upkeepFailure struct {
	err error
	at  time.Time
	// counts is false for a first failure that an outage explains.
	counts bool
	// ended is closed at the end of the opening.
	ended <-chan struct{}
}

// noteRegion records an outcome of the opening with the context ctx.
func (u *upkeep) noteRegion(ctx context.Context, region metasrv.RegionID, err error) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if ctx.Err() != nil {
		return
	}
	if err == nil {
		delete(u.regions, region)
		return
	}
	if u.regions == nil {
		u.regions = map[metasrv.RegionID]upkeepFailure{}
	}
	_, repeated := u.regions[region]
	u.regions[region] = upkeepFailure{err: err, at: time.Now(), counts: repeated || time.Since(u.probeFailedAt) > outageMemory, ended: ctx.Done()}
}

func (u *upkeep) noteFailedProbe() {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.probeFailedAt = time.Now()
}

// noteDeletion records the outcome of the deletion of a probe.
func (u *upkeep) noteDeletion(err error) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.deletionErr = err
	u.failedDeletions++
	if err == nil {
		u.failedDeletions = 0
	}
}

// failure returns an error that keeps occurring, or nil. It forgets the openings that have ended.
func (u *upkeep) failure() error {
	u.mu.Lock()
	defer u.mu.Unlock()
	maps.DeleteFunc(u.regions, func(_ metasrv.RegionID, f upkeepFailure) bool { return isClosed(f.ended) })
	if u.failedDeletions >= maxFailedDeletions {
		return fmt.Errorf("delete a probe: %w", u.deletionErr)
	}
	for _, region := range slices.Sorted(maps.Keys(u.regions)) {
		if f := u.regions[region]; f.counts && time.Since(f.at) < upkeepMemory {
			if region == 0 {
				return f.err
			}
			return fmt.Errorf("region %s: %w", region, f.err)
		}
	}
	return nil
}
