package datanode

import (
	"context"
	"fmt"
	"time"

	"github.com/metasrv/metasrv/examples/tsdb/store"
)

// A region leader may start on an older copy of its folder. Its next writes would then get log
// positions that its followers have already used for other writes, and nobody would notice. So the
// leader first asks its followers where their logs end.

// checkNotRolledBack ends the leadership if a follower has a write of this epoch that the leader
// doesn't have. A leader stores each write before it sends it, so the leader's data folder must be
// an older copy.
func (l *leadership) checkNotRolledBack(follower uint64, has store.Position) error {
	own := l.region.replica.State().StoredSeq
	if has.Epoch != l.epoch || has.Seq <= own {
		return nil
	}
	err := fmt.Errorf("region %s: the data folder is an older copy: it has the region leader's writes up to %d, replica %d has them up to %d",
		l.region.replica.Region(), own, follower, has.Seq)
	l.region.service.logger.Error("the data folder was set back; another replica is to lead the region",
		"region_id", l.region.replica.Region(), "replica_id", l.region.replica.ID(), "error", err)
	l.region.resign(l.epoch, err)
	return err
}

// resign ends the leadership of an epoch. The replica then refuses to lead in that epoch, and
// metasrv elects another replica.
func (g *region) resign(epoch uint64, err error) {
	g.mu.Lock()
	g.resignedEpoch, g.resignReason = epoch, err
	g.mu.Unlock()
	g.stopLeading(epoch+1, errHandedOver(g))
	g.service.registration.Beat()
}

// mayLead returns an error if the replica has given up the leadership of an epoch.
func (g *region) mayLead(epoch uint64) error {
	g.mu.Lock()
	defer g.mu.Unlock()
	if epoch <= g.resignedEpoch {
		return g.resignReason
	}
	return nil
}

// awaitLogEnds waits until all required followers have reported where their logs end. It waits only
// if an earlier process began the leadership.
func (l *leadership) awaitLogEnds(ctx context.Context, limit time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	for {
		l.mu.Lock()
		endErr, met, changed := l.endErr, !l.resumed, l.changed
		if !met {
			met = true
			for _, f := range l.followers {
				met = met && (f.reportedEnd || !f.required())
			}
			l.resumed = !met
		}
		l.mu.Unlock()
		switch {
		case endErr != nil:
			return endErr
		case met:
			return nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return l.laggingError(l.region.replica.State().StoredSeq + 1)
		}
	}
}
