package restore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/catalog"
	"github.com/metasrv/metasrv/heartbeat"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
	"github.com/metasrv/metasrv/router"
	"github.com/metasrv/metasrv/scheduler/control"
)

// MaxReportedTables is the maximum number of tables in a RestoreReport.
const MaxReportedTables = 5000

// Report returns the reconciliation status of up to limit tables after the latest restore, or nil
// if there was no restore. Unchanged tables are listed only during the quarantine.
func (l *Loop) Report(ctx context.Context, view state.View, limit int) (*metasrvpb.RestoreReport, error) {
	if state.RestoredAt(view) == 0 {
		return nil, nil
	}
	s, findings, err := l.inspectTables(ctx, view, time.Now())
	if err != nil {
		return nil, err
	}
	states, err := s.tableStates(findings)
	if err != nil {
		return nil, err
	}
	report := &metasrvpb.RestoreReport{}
	for _, n := range s.nodes {
		if n.hasInventory {
			report.ReportedNodes++
		}
	}
	for _, id := range s.sharedNodes {
		if _, listed := l.Tracker.Inventory(id, time.Now()); listed {
			report.ReportedNodes++
		}
	}
	report.WaitingStores = slices.Sorted(slices.Values(s.unlistedStores))
	for _, f := range findings {
		switch f.state {
		case stateWaiting:
			report.WaitingRegions += uint64(f.waitingRegions)
		case stateOrphaned:
			report.OrphanedTables++
		}
	}
	for _, id := range s.addUnregisteredNodes(findings) {
		report.UnregisteredNodes = append(report.UnregisteredNodes, uint64(id))
	}
	ids := slices.SortedFunc(maps.Keys(states), func(a, b metasrv.TableID) int { return cmp.Or(cmp.Compare(states[a], states[b]), cmp.Compare(a, b)) })
	for _, id := range ids[:min(len(ids), limit)] {
		table, err := s.tableReport(id, states[id], findings[id])
		if err != nil {
			return nil, err
		}
		report.Tables = append(report.Tables, table)
	}
	report.OmittedTables = uint64(len(ids) - len(report.Tables))
	return report, l.forEachRestoredGroup(view, false, func(g *storagepb.GroupRecord, plan heartbeat.GroupPlan) error {
		if plan.Problem != "" {
			report.WaitingGroups = append(report.WaitingGroups, fmt.Sprintf("group %s: %s", g.Name, plan.Problem))
		}
		return nil
	})
}

// addUnregisteredNodes returns the unregistered nodes whose reports some table is waiting for. It
// also adds them to s.silentNodes, because they may host the missing replicas of other tables too.
func (s *inventoryScan) addUnregisteredNodes(findings map[metasrv.TableID]*tableInspection) []metasrv.NodeID {
	found := map[metasrv.NodeID]bool{}
	for _, f := range findings {
		if f.blockers == nil {
			continue
		}
		for _, id := range f.blockers.silentNodes {
			if _, registered := s.nodes[id]; !registered {
				found[id] = true
			}
		}
	}
	nodes := slices.Sorted(maps.Keys(found))
	s.silentNodes = append(s.silentNodes, nodes...)
	return nodes
}

// tableStates returns the reconciliation state of each table that belongs in the RestoreReport.
func (s *inventoryScan) tableStates(findings map[metasrv.TableID]*tableInspection) (map[metasrv.TableID]metasrvpb.RestoredTableState, error) {
	states := map[metasrv.TableID]metasrvpb.RestoredTableState{}
	if control.Quarantined(s.view) {
		for route, err := range router.StoredAfter(s.view, 0) {
			if err != nil {
				return nil, err
			}
			if router.MaintainedRoute(s.view, route.Table) != nil {
				states[route.Table] = metasrvpb.RestoredTableState_RESTORED_TABLE_STATE_UNCHANGED
			}
		}
	}
	for outcome, err := range router.RestoredTables(s.view) {
		if err != nil {
			return nil, err
		}
		switch id := metasrv.TableID(outcome.TableId); {
		case outcome.Discarded:
			states[id] = metasrvpb.RestoredTableState_RESTORED_TABLE_STATE_DISCARDED
		case outcome.DroppedTable != nil:
			states[id] = stateDropped
		case router.MaintainedRoute(s.view, id) != nil:
			states[id] = metasrvpb.RestoredTableState_RESTORED_TABLE_STATE_ADOPTED
		}
	}
	for id, f := range findings {
		states[id] = f.state
	}
	return states, nil
}

// tableReport builds the given table's entry in the RestoreReport. f is nil if the table is fully
// reconciled.
func (s *inventoryScan) tableReport(id metasrv.TableID, state metasrvpb.RestoredTableState, f *tableInspection) (*metasrvpb.RestoredTable, error) {
	outcome, err := router.Restored(s.view, id)
	if err != nil {
		return nil, err
	}
	shown := &metasrvpb.RestoredTable{
		TableId: uint64(id), TableName: outcome.DroppedTable.GetName(), State: state, CreatedLater: outcome.NewlyAdopted || outcome.Discarded,
		ChangedRegions: outcome.ChangedRegions, AdoptedReplicas: outcome.AdoptedReplicas, ForcedRegions: outcome.ForcedRegions,
		WantedName: outcome.WantedName, Regions: uint32(len(outcome.DroppedRoute.GetRegions())),
	}
	table, err := catalog.GetTable(s.view, id)
	switch {
	case f != nil && f.missingFromState:
		shown.TableName, shown.CreatedLater = f.name, shown.CreatedLater || outcome.DroppedTable == nil
	case err == nil && !outcome.Discarded:
		shown.TableName, shown.Regions = table.Name, uint32(router.Stored(s.view, id).Regions())
	case err != nil && !errors.Is(err, metasrv.ErrTableNotFound):
		return nil, err
	}
	switch {
	case state == stateWaiting && !s.reportDeadlinePassed:
		shown.WaitingRegions, shown.WaitsFor = uint32(f.waitingRegions), "the first reports of the datanodes, which take a few seconds"
	case state == stateWaiting, state == stateOrphaned:
		shown.WaitingRegions, shown.WaitsFor, shown.WouldLose = uint32(f.waitingRegions), f.waitsFor, f.wouldLose
		if f.blockers != nil {
			shown.WaitsFor = f.blockers.describe(s)
		}
	}
	return shown, nil
}

// refreshRenamedTables refreshes l.renamedTables with the tables that were adopted under a
// different name because of a name conflict.
func (l *Loop) refreshRenamedTables(view state.View) error {
	var ids []metasrv.TableID
	for outcome, err := range router.RestoredTables(view) {
		if err != nil {
			return err
		}
		if outcome.WantedName != nil {
			ids = append(ids, metasrv.TableID(outcome.TableId))
		}
	}
	l.renamedTables.Store(&ids)
	return nil
}

// RenamedTableNames returns the current names of the existing tables that were renamed on adoption
// because of a name conflict.
func (l *Loop) RenamedTableNames(view state.View) (names []string) {
	if ids := l.renamedTables.Load(); ids != nil {
		for _, id := range *ids {
			if table, err := catalog.GetTable(view, id); err == nil && table.State == metasrvpb.TableState_TABLE_STATE_PUBLIC {
				names = append(names, catalog.Name(table).String())
			}
		}
	}
	return names
}
