package tablelimit

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"slices"
	"strings"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/catalog"
	"github.com/metasrv/metasrv/internal/sleep"
	"github.com/metasrv/metasrv/raftfsm/state"
	"github.com/metasrv/metasrv/router"
)

const (
	// batchDelay lets changes of the state accumulate.
	batchDelay = 100 * time.Millisecond
	// restartDelay is the pause before all tables are read again.
	restartDelay = time.Second
)

// Source provides the current state and its changes.
type Source interface {
	state.Viewer
	state.Feed
}

// Run follows the limits and the datanodes of tables until ctx is done. Only Run changes the keys
// of d.tables, so it reads them without the lock.
func (d *Divider) Run(ctx context.Context, source Source, log *slog.Logger) {
	for ok := true; ok; ok = sleep.For(ctx, restartDelay) {
		if source.View().ClusterVersion() < catalog.LimitsMinVersion {
			continue
		}
		if err := d.follow(ctx, source); ctx.Err() == nil && !errors.Is(err, metasrv.ErrCompacted) {
			log.Warn("the limits of tables could not be read", "error", err)
		}
	}
}

func (d *Divider) follow(ctx context.Context, source Source) error {
	last, err := d.load(source.View())
	for err == nil && sleep.For(ctx, batchDelay) {
		last, err = d.catchUp(ctx, source, last)
	}
	return err
}

// load reads all tables of v, and returns its revision.
func (d *Divider) load(v state.View) (uint64, error) {
	stale := map[metasrv.TableID]bool{}
	for id := range d.tables {
		stale[id] = true
	}
	for key, value := range v.Ascend(catalog.TablePrefix, catalog.TablePrefix+"\xff") {
		if id, ok := d.affectedBy(key, value); ok {
			stale[id] = true
		}
	}
	return v.Revision(), d.refresh(v, stale)
}

// catchUp waits for revisions after last, applies them, and returns the newest revision applied.
func (d *Divider) catchUp(ctx context.Context, source Source, last uint64) (uint64, error) {
	stale := map[metasrv.TableID]bool{}
	for target := max(last+1, source.View().Revision()); last < target; {
		revisions, err := source.Read(ctx, last+1)
		if err != nil {
			return 0, err
		}
		for _, r := range revisions {
			for _, c := range r.Changes {
				if id, ok := d.affectedBy(c.Key, c.Value); ok {
					stale[id] = true
				}
			}
			last = r.Number
		}
	}
	return last, d.refresh(source.View(), stale)
}

// affectedBy returns the table of a record or a route, if that table has limits or had them.
func (d *Divider) affectedBy(key string, value []byte) (metasrv.TableID, bool) {
	if strings.HasPrefix(key, router.RoutePrefix) {
		id, err := router.TableOfRoute(key)
		return id, err == nil && d.tables[id] != nil
	}
	id, ok := catalog.TableOf(key)
	return id, ok && (d.tables[id] != nil || catalog.LimitsIn(value) != catalog.Throughput{})
}

// definition is what the state says about a table. It is zero for a table without limits.
type definition struct {
	name   metasrv.TableName
	limits catalog.Throughput
	nodes  []metasrv.NodeID
}

func readDefinition(v state.View, id metasrv.TableID) (definition, error) {
	def := definition{limits: catalog.LimitsIn(catalog.TableValue(v, id))}
	if def.limits == (catalog.Throughput{}) {
		return def, nil
	}
	stored, err := catalog.GetStoredTable(v, id)
	if err != nil {
		return def, err
	}
	err = router.ReplicasIn(router.Stored(v, id).Value, func(node uint64, _ bool) { def.nodes = append(def.nodes, metasrv.NodeID(node)) })
	slices.Sort(def.nodes)
	def.name, def.nodes = stored.Name, slices.Clone(slices.Compact(def.nodes))
	return def, err
}

// refresh reads the given tables again.
func (d *Divider) refresh(v state.View, stale map[metasrv.TableID]bool) (err error) {
	definitions := map[metasrv.TableID]definition{}
	for id := range stale {
		if definitions[id], err = readDefinition(v, id); err != nil {
			return err
		}
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	for id, def := range definitions {
		d.define(id, def)
	}
	d.loaded = true
	return nil
}

// define replaces the definition of a table, and keeps its demand. The caller holds d.mu.
func (d *Divider) define(id metasrv.TableID, def definition) {
	t := cmp.Or(d.tables[id], &table{id: id})
	for _, node := range t.nodes {
		if delete(d.byNode[node], id); len(d.byNode[node]) == 0 {
			delete(d.byNode, node)
		}
	}
	if def.limits == (catalog.Throughput{}) {
		delete(d.tables, id)
		return
	}
	d.tables[id] = t
	t.name, t.nodes = def.name, def.nodes
	t.reads.limit, t.writes.limit = def.limits.RCUs, def.limits.WCUs
	for _, node := range t.nodes {
		if d.byNode[node] == nil {
			d.byNode[node] = map[metasrv.TableID]*table{}
		}
		d.byNode[node][id] = t
	}
}
