package capacity

import (
	"cmp"
	"context"
	"slices"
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

// addSurvey sets o.survey. It scans the reported replicas once in a load window.
func (l *Loop) addSurvey(ctx context.Context, view state.View, settings decision.Settings, o *clusterObservation, now time.Time) error {
	o.withoutPoolNeeds = view.ClusterVersion() < decision.PoolsVersion
	if o.adviceBlocked || settings.Mode(capacityPolicy) == modeOff {
		return nil
	}
	if last := l.lastSurvey.Load(); last != nil && now.Sub(last.at) < l.LoadWindow() {
		o.survey = *last
		return nil
	}
	s := newSurveyor(now, o.Nodes, placement.Rules(settings.Rules).All())
	classes, err := s.classifyTables(ctx, view, settings.Rules)
	if err != nil {
		return err
	}
	var reports []heartbeat.RegionReport
	for _, n := range o.Nodes {
		status := &o.statuses[slices.IndexFunc(o.statuses, func(s heartbeat.NodeStatus) bool { return s.ID == n.ID })]
		reports = l.Tracker.AppendRegions(reports[:0], n.ID)
		s.addNode(n, func(yield func(replica) bool) {
			for i := range reports {
				r := &reports[i]
				class := classes[r.Region.Table()]
				if class == nil || r.Role == metasrvpb.ReplicaRole_REPLICA_ROLE_LEARNER {
					continue
				}
				load := status.RecentLoad(r)
				if !yield(replica{region: r.Region, class: class, leads: r.Leads(), reads: load.Reads, writes: o.writeWeight * load.Writes, bytes: float64(r.Size)}) {
					return
				}
			}
		})
	}
	result := s.finish()
	l.lastSurvey.Store(result)
	o.survey = *result
	return nil
}

// classifyTables returns the class of each active table.
func (s *surveyor) classifyTables(ctx context.Context, view state.View, rules placement.Rules) (map[metasrv.TableID]*tableClass, error) {
	classes := map[metasrv.TableID]*tableClass{}
	for route, err := range activeRoutes(ctx, view, router.StoredAfter(view, 0)) {
		if err != nil {
			return nil, err
		}
		var own []int
		if len(rules) > 0 {
			table, err := catalog.GetStoredTable(view, route.Table)
			if err != nil {
				return nil, err
			}
			own = rules.IndexesFor(table.ID, table.Name)
		}
		factor := route.ReplicationFactor()
		if factor == 0 { // take the minimum, because a moving region has one more replica
			if err := route.Layouts(func(l router.Layout) { factor = min(cmp.Or(factor, len(l.Nodes)), len(l.Nodes)) }); err != nil {
				return nil, err
			}
		}
		classes[route.Table] = s.classOf(own, route.RequiredAbilities(), factor)
	}
	return classes, nil
}
