package capacity

import (
	"cmp"
	"context"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/catalog"
	"github.com/metasrv/metasrv/heartbeat"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
	"github.com/metasrv/metasrv/router"
	"github.com/metasrv/metasrv/scheduler/decision"
	"github.com/metasrv/metasrv/scheduler/placement"
)

// addSurvey sets o.survey. It scans the reported replicas once in a load window, and when the
// placement rules change.
func (l *Loop) addSurvey(ctx context.Context, view state.View, settings decision.Settings, o *clusterObservation, now time.Time) error {
	o.withoutPoolNeeds = view.ClusterVersion() < decision.PoolsVersion
	if o.adviceBlocked || settings.Mode(capacityPolicy) == modeOff {
		return nil
	}
	isSameRule := func(a, b *metasrvpb.PlacementRule) bool { return proto.Equal(a, b) }
	if last := l.lastSurvey.Load(); last != nil && now.Sub(last.at) < l.LoadWindow() && slices.EqualFunc(last.storedRules, settings.Rules, isSameRule) {
		o.survey = *last
		return nil
	}
	s := newSurveyor(now, o.Nodes, placement.Rules(settings.Rules).All())
	s.storedRules = settings.Rules
	tables, err := s.classifyTables(ctx, view, settings.Rules)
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
				of, isActive := tables[r.Region.Table()]
				if !isActive || r.Role == metasrvpb.ReplicaRole_REPLICA_ROLE_LEARNER {
					continue
				}
				load := status.RecentLoad(r)
				if !yield(replica{
					region: r.Region, class: of.class, reserved: of.reservedPerReplica,
					leads: r.Leads(), reads: load.Reads, writes: o.writeWeight * load.Writes, bytes: float64(r.Size),
				}) {
					return
				}
			}
		})
	}
	if err := s.nameTables(view); err != nil {
		return err
	}
	result := s.finish()
	l.lastSurvey.Store(result)
	o.survey = *result
	return nil
}

// surveyedTable is what the replicas of a table have in common.
type surveyedTable struct {
	class              *tableClass
	reservedPerReplica placement.Throughput
}

// classifyTables returns the class and the reservation of each active table.
func (s *surveyor) classifyTables(ctx context.Context, view state.View, rules placement.Rules) (map[metasrv.TableID]surveyedTable, error) {
	tables := map[metasrv.TableID]surveyedTable{}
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
		reserved := catalog.ThroughputIn(catalog.TableValue(view, route.Table)).PerRegion(route.Regions())
		tables[route.Table] = surveyedTable{s.classOf(own, route.RequiredAbilities(), route.SharedStore(), factor), throughputOf(reserved)}
	}
	return tables, nil
}
