package capacity

import (
	"cmp"
	"context"
	"iter"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/catalog"
	"github.com/metasrv/metasrv/heartbeat"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
	"github.com/metasrv/metasrv/router"
	"github.com/metasrv/metasrv/scheduler/decision"
	"github.com/metasrv/metasrv/scheduler/placement"
)

// unknownReplicationFactor is the value of Loop.maxReplicas before the first plan.
const unknownReplicationFactor = 0

// addSizingConstraints sets the pools, the node count limits, the highest replication factor and
// the reserved throughput in o. It also drops dead datanodes that were already replaced.
func (l *Loop) addSizingConstraints(ctx context.Context, view state.View, settings decision.Settings, o *clusterObservation, now time.Time) error {
	if err := o.dropReplacedNodes(view, now); err != nil {
		return err
	}
	if err := l.addSurvey(ctx, view, settings, o, now); err != nil {
		return err
	}
	placed, err := l.Placed.At(ctx, view)
	if err != nil {
		return err
	}
	o.Min, o.Max, o.Replicas = int(settings.MinDatanodes), int(settings.MaxDatanodes), int(l.maxReplicas.Load())
	var reserved, capacity placement.Throughput
	for _, s := range o.statuses {
		reserved = reserved.Plus(1, throughputOf(placed[uint64(s.ID)].Reserved))
		if isLeaving(s.Record) {
			continue
		}
		own := capacityOf(s)
		if own.RCUs == 0 || own.WCUs == 0 {
			return nil
		}
		capacity = capacity.Plus(1, own)
	}
	if capacity.RCUs > 0 {
		o.Reserved = max(reserved.RCUs/capacity.RCUs, reserved.WCUs/capacity.WCUs)
	}
	return nil
}

// updateMaxReplicas recomputes the highest configured replication factor of any table. Tables with
// no configured factor are skipped, because they never need more datanodes than already exist.
func (l *Loop) updateMaxReplicas(ctx context.Context) error {
	view, largest := l.View(), 1
	for route, err := range activeRoutes(ctx, view, router.StoredAfter(view, 0)) {
		if err != nil {
			return err
		}
		if wanted := route.ReplicationFactor(); wanted > largest && !belongsToGroup(view, route) {
			largest = wanted
		}
	}
	l.maxReplicas.Store(int64(largest))
	l.lastSample.Replicas = largest
	return nil
}

// belongsToGroup reports whether the table's regions are hosted by a replication group.
func belongsToGroup(view state.View, route router.StoredRoute) bool {
	node := metasrv.NodeID(0)
	_ = route.Layouts(func(l router.Layout) { // whyNotRemovable reports corrupt routes
		if node == 0 && len(l.Nodes) > 0 {
			node = l.Nodes[0]
		}
	})
	registration, _ := heartbeat.Registration(view, node)
	return registration.Group != ""
}

// activeRoutes filters the given routes down to PUBLIC and CREATING tables. It stops when ctx is
// done.
func activeRoutes(ctx context.Context, view state.View, all iter.Seq2[router.StoredRoute, error]) iter.Seq2[router.StoredRoute, error] {
	return func(yield func(router.StoredRoute, error) bool) {
		for route, err := range all {
			if err = cmp.Or(err, ctx.Err()); err != nil {
				yield(route, err)
				return
			}
			s := catalog.StateIn(catalog.TableValue(view, route.Table))
			if (catalog.IsMaintained(s) || s == metasrvpb.TableState_TABLE_STATE_CREATING) && !yield(route, nil) {
				return
			}
		}
	}
}

func throughputOf(t catalog.Throughput) placement.Throughput {
	return placement.Throughput{RCUs: float64(t.RCUs), WCUs: float64(t.WCUs)}
}

func capacityOf(s heartbeat.NodeStatus) placement.Throughput {
	c := s.Record.GetInfo().GetCapacity()
	return placement.Throughput{RCUs: float64(c.GetRcusPerSecond()), WCUs: float64(c.GetWcusPerSecond())}
}
