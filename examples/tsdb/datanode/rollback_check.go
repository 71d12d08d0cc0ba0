package datanode

import (
	"context"
	"fmt"
	"time"

	"github.com/metasrv/metasrv/examples/tsdb/store"
)

// This file detects a region leader that restarted from an older copy of its data folder. Such a
// leader would silently reuse sequence numbers that its followers already store. So a restarted
// leader compares its log with its followers' logs before serving.

// checkNotRolledBack detects that the leader's data folder was rolled back to an older copy. If so,
// it resigns the leadership and returns an error. A leader stores each write before sending it, so
// a follower that is ahead in the current epoch proves a rollback.
func (l *leadership) checkNotRolledBack(follower uint64, followerEnd store.Position) error {
	own := l.region.replica.State().StoredSeq
	if followerEnd.Epoch != l.epoch || followerEnd.Seq <= own {
		return nil
	}
	err := fmt.Errorf("region %s: the data folder is an older copy: it has the region leader's writes up to %d, replica %d has them up to %d",
		l.region.replica.Region(), own, follower, followerEnd.Seq)
	l.region.service.logger.Error("the data folder was set back; another replica is to lead the region",
		"region_id", l.region.replica.Region(), "replica_id", l.region.replica.ID(), "error", err)
	l.region.resign(l.epoch, err)
	return err
}

// resign steps down and refuses to lead again in the given epoch, so that metasrv elects another
// replica.
func (g *region) resign(epoch uint64, err error) {
	g.mu.Lock()
	g.resignedEpoch, g.resignReason = epoch, err
	g.mu.Unlock()
	g.stopLeading(epoch+1, errLeadershipLost(g))
	g.service.registration.Beat()
}

// checkNotResigned returns an error if the replica has resigned as leader in the given epoch or a
// later one.
func (g *region) checkNotResigned(epoch uint64) error {
	g.mu.Lock()
	defer g.mu.Unlock()
	if epoch <= g.resignedEpoch {
		return g.resignReason
	}
	return nil
}

// awaitFollowerLogPositions makes a restarted leader wait until all required followers have
// reported their last log position. For a newly promoted leader it returns immediately.
func (l *leadership) awaitFollowerLogPositions(ctx context.Context, timeout time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	for {
		l.mu.Lock()
		endErr, met, changed := l.stepDownErr, !l.awaitingLogEnds, l.changed
		if !met {
			met = true
			for _, f := range l.followers {
				met = met && (f.hasReportedLogEnd || !f.isRequiredForAck())
			}
			l.awaitingLogEnds = !met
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
			return l.laggingFollowersError(l.region.replica.State().StoredSeq + 1)
		}
	}
}
