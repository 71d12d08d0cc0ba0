// Package retention purges dropped tables when their retention ends. Package router has the rules.
package retention

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/catalog"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
	"github.com/metasrv/metasrv/scheduler/control"
)

const (
	// checkInterval is the interval between checks for expired tables.
	checkInterval = time.Second
	// maxPurges is the number of tables that one check purges.
	maxPurges = 256
)

// Run purges the tables whose retention has ended, until ctx is cancelled.
func Run(ctx context.Context, t *control.Term) {
	for control.Pause(ctx, checkInterval) {
		if err := purgeExpired(ctx, t); err != nil && ctx.Err() == nil {
			t.Log.Warn("dropped tables could not be purged yet", "error", err)
		}
	}
}

// purgeExpired purges up to maxPurges tables, and returns the first error.
func purgeExpired(ctx context.Context, t *control.Term) (err error) {
	var ids []metasrv.TableID
	now := t.Now()
	t.Node.Glance(func(v state.View) { ids, err = expired(v, now) })
	var purges sync.WaitGroup
	var failed sync.Once
	for _, id := range ids {
		purges.Go(func() {
			e := t.Propose(ctx, storagepb.CommandKind_COMMAND_KIND_PURGE_TABLE, &storagepb.PurgeTable{TableId: uint64(id), IfExpired: true})
			if e == nil {
				t.Log.Info("dropped table purged, because its retention has ended", "table_id", uint64(id))
			} else if !errors.Is(e, metasrv.ErrTableNotFound) {
				failed.Do(func() { err = e })
			}
		})
	}
	purges.Wait()
	return err
}

func expired(v state.View, now state.LeaderTime) (ids []metasrv.TableID, err error) {
	for id, err := range catalog.RetainedIDs(v, 0, now) {
		if err != nil || len(ids) == maxPurges {
			return ids, err
		}
		ids = append(ids, id)
	}
	return ids, nil
}
