package datanode

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"
	"uuid"

	"golang.org/x/sync/errgroup"

	tableschema "github.com/metasrv/metasrv/catalog/schema"
	kit "github.com/metasrv/metasrv/client/datanode"
	"github.com/metasrv/metasrv/examples/tsdb/store"
)

const (
	// A replica is swept sweepsPerTTL times in its table's time to live, within these intervals.
	sweepsPerTTL     = 10
	minSweepInterval = time.Second
	maxSweepInterval = time.Minute
	// sweepTimeout limits one sweep, so that a large or stalled region holds up no others.
	sweepTimeout = 10 * time.Second
	// maxConcurrentSweeps is how many replicas are swept at the same time.
	maxConcurrentSweeps = 4
	// maxSweepFailures is how often in a row a sweep fails before metasrv is told.
	maxSweepFailures = 3
)

// ExpiresRows implements kit.Expirer.
func (kitStore) ExpiresRows() {}

// sweepLoop applies the time to live of all replicas.
func (s *Service) sweepLoop() {
	for {
		select {
		case <-s.ctx.Done():
			return
		case <-time.After(minSweepInterval):
		}
		s.sweepReplicas()
	}
}

// sweepReplicas makes one round, and notes a sweep that keeps failing.
func (s *Service) sweepReplicas() {
	var sweeps errgroup.Group
	var failure *string
	if sweeps.SetLimit(maxConcurrentSweeps); s.store.LastDiskError() != nil {
		sweeps.SetLimit(1) // they share the reserve
	}
	for _, r := range s.store.Replicas() {
		ttl := tableschema.TTL(r.Definition().GetSchema())
		if ttl <= 0 || r.DamageError() != nil || r.State().Config.GetLineage().GetFilling() {
			continue
		}
		g := s.region(r)
		if g.sweepFailures >= maxSweepFailures {
			failure = new(strings.ToValidUTF8(fmt.Sprintf("region %s: %v", r.Region(), g.sweepErr), "?"))
		}
		if g.isSweepDue(ttl) {
			sweeps.Go(g.sweep)
		}
	}
	s.expiryError.Store(failure)
	if err := sweeps.Wait(); err != nil {
		s.logger.Warn("expired rows not deleted", "error", err)
	}
}

// isSweepDue is called once in each round. It skips the first round with a lease, because the
// heartbeat response with the lease may have had no room for a newer schema.
func (g *region) isSweepDue(ttl time.Duration) bool {
	before, interval := g.leasedInRound, min(ttl/sweepsPerTTL, maxSweepInterval)
	if errors.Is(g.service.store.LastDiskError(), kit.ErrDiskFull) {
		g.expiresLocally, interval = true, 0
	}
	_, g.leasedInRound = g.expiryTime()
	return before && g.leasedInRound && time.Since(g.sweptAt) >= interval
}

// sweep deletes expired rows, and frees disk space.
func (g *region) sweep() error {
	ctx, cancel := context.WithTimeout(g.service.ctx, sweepTimeout)
	defer cancel()
	now, ok := g.expiryTime()
	if !ok {
		return nil
	}
	began, rows, size := time.Now(), g.replica.State().Rows, g.replica.Size()
	// Free the space of the last sweep first, because a backlog of rows takes all the time.
	err := errors.Join(g.replica.FreeExpiredSpace(ctx, now), g.deleteExpiredRows(ctx, now))
	switch {
	case errors.Is(ctx.Err(), context.DeadlineExceeded):
		err = fmt.Errorf("the sweep of region %s timed out after %s, and continues in the next round", g.replica.Region(), sweepTimeout)
	case ctx.Err() != nil || errors.Is(err, store.ErrNotFound):
		return nil
	case err == nil:
		g.sweptAt = began
	}
	g.sweepFailures, g.sweepErr = g.sweepFailures+1, err
	if err == nil || g.replica.State().Rows < rows || g.replica.Size() < size {
		g.sweepFailures = 0
	}
	return err
}

func (g *region) deleteExpiredRows(ctx context.Context, now time.Time) (err error) {
	for more := true; more && err == nil; {
		if _, ok := g.expiryTime(); !ok {
			return nil
		}
		if !g.expiresLocally {
			more, err = g.replicateExpiry(ctx, now)
		} else if more, err = g.replica.ExpireLocally(ctx, now); err == nil {
			g.expiresLocally = more
		}
	}
	return err
}

// replicateExpiry deletes some expired rows on all replicas, if this one leads.
func (g *region) replicateExpiry(ctx context.Context, now time.Time) (deleted bool, err error) {
	if !g.replica.State().Leads() {
		return false, nil
	}
	rows, err := g.replica.NextExpiry(ctx, now)
	if rows == nil {
		return false, err
	}
	id := uuid.New()
	_, err = g.write(ctx, store.Write{ID: id[:], Rows: rows})
	return true, err
}

// expiryTime is client.RegionKeeper.ExpiryTime for the replica.
func (g *region) expiryTime() (time.Time, bool) {
	return g.service.keeper.ExpiryTime(g.replica.Region(), g.replica.Definition().GetSchema().GetVersion(), time.Now())
}
