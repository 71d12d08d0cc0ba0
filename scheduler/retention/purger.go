package retention

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/catalog"
	"github.com/metasrv/metasrv/heartbeat"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
	"github.com/metasrv/metasrv/router"
	"github.com/metasrv/metasrv/scheduler/control"
	"github.com/metasrv/metasrv/scheduler/observed"
)

const (
	// maxRunningPurges limits the tables whose objects are deleted at the same time.
	maxRunningPurges = 16
	// purgeRetryDelay follows a failed purge.
	purgeRetryDelay = 5 * time.Second
	// longPurge is the time after which a running purge is reported.
	longPurge = 10 * time.Minute
)

// Purger has datanodes delete the objects of dropped tables in shared stores. A table's records
// stay until that is done, so that the next metasrv leader repeats it.
type Purger struct {
	term *control.Term

	mu sync.Mutex
	// purges has the purges that have begun or failed.
	purges  map[metasrv.TableID]purge
	running int
}

type purge struct {
	// runningSince is zero between attempts.
	runningSince time.Time
	attempts     int
	// err is the last failure.
	err     error
	retryAt time.Time
}

// NewPurger returns the Purger of term t.
func NewPurger(t *control.Term) *Purger {
	return &Purger{term: t, purges: map[metasrv.TableID]purge{}}
}

// Run purges tables until ctx is cancelled.
func (p *Purger) Run(ctx context.Context) {
	var running sync.WaitGroup
	defer running.Wait()
	for control.Pause(ctx, checkInterval) {
		if err := p.startPurges(ctx, &running); err != nil && ctx.Err() == nil {
			p.term.Log.Warn("dropped tables could not be checked", "error", err)
		}
	}
}

// Blocked returns the number of tables whose purge has failed or takes long, and one of the errors.
func (p *Purger) Blocked() (tables uint64, err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, id := range slices.Sorted(maps.Keys(p.purges)) {
		failure := p.purges[id].err
		if since := p.purges[id].runningSince; !since.IsZero() && time.Since(since) > longPurge {
			failure = fmt.Errorf("its purge has run for over %s", longPurge)
		}
		if failure != nil {
			tables, err = tables+1, fmt.Errorf("table %d: %w", id, failure)
		}
	}
	return tables, err
}

func (p *Purger) startPurges(ctx context.Context, running *sync.WaitGroup) (err error) {
	var dropped []metasrv.TableID
	p.term.Node.Glance(func(v state.View) { dropped, err = droppedSharedTables(v) })
	p.mu.Lock()
	defer p.mu.Unlock()
	maps.DeleteFunc(p.purges, func(id metasrv.TableID, _ purge) bool {
		_, waits := slices.BinarySearch(dropped, id)
		return !waits
	})
	if len(dropped) == 0 || err != nil {
		return err
	}
	c := observed.New(p.term.View(), p.term.Tracker, nil, time.Now())
	registered, err := registeredStores(c)
	if err != nil {
		return err
	}
	for _, id := range dropped {
		if state := p.purges[id]; !state.runningSince.IsZero() || c.Now.Before(state.retryAt) || p.running == maxRunningPurges {
			continue
		}
		route, err := router.Route(c.View, id)
		if err != nil {
			return err
		}
		switch store := metasrv.StoreID(route.GetSharedStoreId()); {
		case !registered[store]:
			delete(p.purges, id) // the store is retired, unless a datanode brings it back
		case isClosed(c, route):
			p.start(ctx, running, id, preferCurrent(c.StoreNodes(store)))
		}
	}
	return nil
}

// preferCurrent returns the nodes with ABILITY_PRELOAD, or all nodes if none has it. A kit without
// that ability doesn't remove batched writes.
func preferCurrent(nodes []heartbeat.NodeStatus) []heartbeat.NodeStatus {
	current := slices.DeleteFunc(slices.Clone(nodes), func(n heartbeat.NodeStatus) bool {
		return !slices.Contains(n.Record.GetInfo().GetAbilities(), metasrvpb.Ability_ABILITY_PRELOAD)
	})
	if len(current) == 0 {
		return nodes
	}
	return current
}

// start begins the purge of a table on one of nodes, which is another after each failure. p.mu is
// held.
func (p *Purger) start(ctx context.Context, running *sync.WaitGroup, id metasrv.TableID, nodes []heartbeat.NodeStatus) {
	attempt := p.purges[id]
	if len(nodes) == 0 {
		p.purges[id] = purge{err: errors.New("no datanode reaches its store")}
		return
	}
	attempt.runningSince, attempt.attempts = time.Now(), attempt.attempts+1
	p.purges[id] = attempt
	p.running++
	running.Go(func() {
		err := p.purgeOn(ctx, nodes[(int(id)+attempt.attempts)%len(nodes)], id)
		if err != nil && ctx.Err() == nil {
			p.term.Log.Warn("the objects of a dropped table could not be deleted yet", "table_id", uint64(id), "error", err)
		}
		p.mu.Lock()
		defer p.mu.Unlock()
		p.running--
		p.purges[id] = purge{attempts: attempt.attempts, err: err, retryAt: time.Now().Add(purgeRetryDelay)}
	})
}

func (p *Purger) purgeOn(ctx context.Context, node heartbeat.NodeStatus, id metasrv.TableID) error {
	task := &metasrvpb.StoreTask{Task: &metasrvpb.StoreTask_PurgeTable_{PurgeTable: &metasrvpb.StoreTask_PurgeTable{TableId: uint64(id)}}}
	if _, err := p.term.Tracker.RunStoreTask(ctx, node, task); err != nil {
		return err
	}
	return p.term.Propose(ctx, storagepb.CommandKind_COMMAND_KIND_CONFIRM_DROPPED, &storagepb.ConfirmDropped{PurgedTableIds: []uint64{uint64(id)}})
}

// droppedSharedTables returns the shared tables that are ABORTING or DROPPING, sorted. It returns
// none in quarantine.
func droppedSharedTables(v state.View) (ids []metasrv.TableID, err error) {
	if control.Quarantined(v) {
		return nil, nil
	}
	for id, err := range catalog.PendingIDs(v) {
		if err != nil {
			return nil, err
		}
		if catalog.StateIn(catalog.TableValue(v, id)) != metasrvpb.TableState_TABLE_STATE_CREATING && router.Stored(v, id).SharedStore() != 0 {
			ids = append(ids, id)
		}
	}
	return ids, nil
}

// registeredStores returns the stores that have a datanode, running or not.
func registeredStores(c *observed.Cluster) (map[metasrv.StoreID]bool, error) {
	statuses, err := c.Nodes()
	stores := map[metasrv.StoreID]bool{}
	for _, s := range statuses {
		if id := s.Record.GetInfo().GetSharedStoreId(); id != 0 {
			stores[metasrv.StoreID(id)] = true
		}
	}
	return stores, err
}

// isClosed reports whether each owner in route has closed its region, or has no lease. Otherwise it
// could add objects after the purge.
func isClosed(c *observed.Cluster, route *storagepb.RouteRecord) bool {
	return !slices.ContainsFunc(route.Regions, func(region *storagepb.RegionRecord) bool {
		return slices.ContainsFunc(region.Replicas, func(r *storagepb.ReplicaRecord) bool {
			return !r.Dropped && !c.Tracker.HasFailed(metasrv.NodeID(r.NodeId), c.Now)
		})
	})
}
