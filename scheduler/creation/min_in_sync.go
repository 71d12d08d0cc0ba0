package creation

import (
	"context"
	"time"

	"github.com/metasrv/metasrv/config"
	"github.com/metasrv/metasrv/heartbeat"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
	"github.com/metasrv/metasrv/router"
	"github.com/metasrv/metasrv/scheduler/control"
)

const (
	// defaultsPeriod is the shortest pause between two passes over the tables. The pause is also
	// defaultsPauseFactor times as long as a pass, unless the default changes.
	defaultsPeriod, defaultsPauseFactor = time.Second, 100
	// defaultsBatchDelay follows each batch, because all its replicas store a configuration.
	defaultsBatchDelay = 100 * time.Millisecond
)

// ApplyMinInSyncDefault gives existing tables the cluster's minimum of in-sync replicas, until ctx
// is cancelled.
func (l *Loop) ApplyMinInSyncDefault(ctx context.Context) {
	var applied uint32
	var nextPass time.Time
	for control.Pause(ctx, defaultsPeriod) {
		var settings *storagepb.ClusterConfig
		l.Node.Glance(func(v state.View) { settings, _ = config.Of(v) }) // the term's settings report errors
		wanted, began := settings.GetMinInSyncReplicas(), time.Now()
		if wanted == 0 || wanted == applied && began.Before(nextPass) {
			continue
		}
		if err := l.applyDefault(ctx, wanted); err != nil && ctx.Err() == nil {
			l.Log.Warn("tables could not get the cluster's minimum of in-sync replicas yet", "error", err)
		}
		applied, nextPass = wanted, time.Now().Add(min(defaultsPauseFactor*time.Since(began), time.Minute))
	}
}

func (l *Loop) applyDefault(ctx context.Context, clusterDefault uint32) error {
	index, err := l.Placed.Index(ctx)
	if err != nil {
		return err
	}
	const kind = storagepb.CommandKind_COMMAND_KIND_APPLY_MIN_IN_SYNC_DEFAULT
	batch, regions := &storagepb.ApplyMinInSyncDefault{}, 0
	for stored, err := range index.RoutesWithoutDefault(clusterDefault) {
		if err != nil {
			return err
		}
		// The health status names the tables that can't get it.
		if needed, _ := router.NeedsMinInSyncDefault(index.View, heartbeat.Registration, stored.Table); needed {
			batch.TableIds, regions = append(batch.TableIds, uint64(stored.Table)), regions+stored.Regions()
		}
		if regions < router.MaxRegionChanges {
			continue
		}
		if err := l.Propose(ctx, kind, batch); err != nil || !control.Pause(ctx, defaultsBatchDelay) {
			return err
		}
		batch, regions = &storagepb.ApplyMinInSyncDefault{}, 0
	}
	if regions == 0 {
		return nil
	}
	return l.Propose(ctx, kind, batch)
}
