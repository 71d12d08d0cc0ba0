package datanode

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/google/uuid"
	"golang.org/x/sync/errgroup"

	tableschema "github.com/metasrv/metasrv/catalog/schema"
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
		var sweeps errgroup.Group
		sweeps.SetLimit(maxConcurrentSweeps)
		for _, r := range s.store.Replicas() {
			if ttl := tableschema.TTL(r.Definition().GetSchema()); ttl > 0 && r.DamageError() == nil {
				if g := s.region(r); g.isSweepDue(ttl) {
					sweeps.Go(g.sweep)
				}
			}
		}
		if err := sweeps.Wait(); err != nil {
			s.logger.Warn("expired rows not deleted", "error", err)
		}
	}
}

// isSweepDue is called once in each round. It skips the first round with a lease, because the
// heartbeat response with the lease may have had no room for a newer schema.
func (g *region) isSweepDue(ttl time.Duration) bool {
	before := g.leasedInRound
	g.leasedInRound = g.mayExpireRows()
	return before == g.leasedInRound && time.Since(g.sweptAt) >= min(ttl/sweepsPerTTL, maxSweepInterval)
}

// sweep deletes the expired rows of a region that the replica leads, and frees disk space.
func (g *region) sweep() error {
	ctx, cancel := context.WithTimeout(g.service.ctx, sweepTimeout)
	defer cancel()
	now := time.Now()
	// Free the space of the last sweep first, because a backlog of rows takes all the time.
	err := errors.Join(g.replica.FreeExpiredSpace(ctx, now), g.deleteExpiredRows(ctx, now))
	if errors.Is(ctx.Err(), context.DeadlineExceeded) {
		return fmt.Errorf("the sweep of region %s timed out after %s, and continues in the next round", g.replica.Region(), sweepTimeout)
	}
	if ctx.Err() != nil || errors.Is(err, store.ErrNotFound) {
		return nil
	}
	g.sweptAt = now
	return err
}

func (g *region) deleteExpiredRows(ctx context.Context, now time.Time) error {
	for g.leasedInRound && g.mayExpireRows() {
		rows, err := g.replica.NextExpiry(ctx, now)
		if rows == nil {
			return err
		}
		id := uuid.New()
		if _, err := g.write(ctx, store.Write{ID: id[:], Rows: rows}); err != nil {
			return err
		}
	}
	return nil
}

// mayExpireRows reports whether the replica leads with a lease, and has the newest schema.
// Otherwise it may have missed that the time to live was raised.
func (g *region) mayExpireRows() bool {
	_, noLease := g.service.keeper.BeginWrite(g.replica.Region())
	outdated := g.service.keeper.HasNewerSchema(g.replica.Region().Table(), g.replica.Definition().GetSchema().GetVersion())
	return noLease == nil && !outdated && g.replica.State().Leads()
}
