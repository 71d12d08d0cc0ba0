package restore

import (
	"cmp"
	"context"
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
	"github.com/metasrv/metasrv/scheduler"
	"github.com/metasrv/metasrv/scheduler/observed"
)

// sharedScan compares the restored tables with the catalogs of the shared stores. No replicas are
// compared, because any datanode of a store can open its regions.
type sharedScan struct {
	*inventoryScan
	cluster  *observed.Cluster
	elector  *scheduler.Elector
	listings map[metasrv.StoreID]storeListing
	// needed has the stores whose listing a table waits for, or that may have unknown tables.
	needed map[metasrv.StoreID]bool
}

// storeOf returns the store of a registered node, or 0.
func storeOf(v state.View, id metasrv.NodeID) metasrv.StoreID {
	node, _ := heartbeat.Registration(v, id)
	return node.SharedStore
}

// uncomparedStores returns the stores of the given nodes that may have tables that the state lacks.
// For a node with a shared store, router.MayHaveOrphans says that about its store.
func uncomparedStores(v state.View, nodes []metasrv.NodeID) map[metasrv.StoreID]bool {
	stores, compared := map[metasrv.StoreID]bool{}, map[metasrv.StoreID]bool{0: true}
	for _, id := range nodes {
		store := storeOf(v, id)
		stores[store], compared[store] = true, compared[store] || !router.MayHaveOrphans(v, id)
	}
	maps.DeleteFunc(stores, func(store metasrv.StoreID, _ bool) bool { return compared[store] })
	return stores
}

// inspectSharedTables adds the shared tables to findings, and starts the listings that they need.
func (l *Loop) inspectSharedTables(ctx context.Context, scan *inventoryScan, findings map[metasrv.TableID]*tableInspection, now time.Time) error {
	s := &sharedScan{inventoryScan: scan, cluster: observed.New(scan.view, l.Tracker, nil, now), needed: uncomparedStores(scan.view, scan.sharedNodes)}
	if len(s.needed)+len(s.sharedTables) == 0 {
		return nil
	}
	statuses, err := s.cluster.Nodes()
	if err != nil {
		return err
	}
	placed, err := l.Placed.At(ctx, s.view)
	if err != nil {
		return err
	}
	s.elector, s.listings = scheduler.NewElector(placed.Loads(statuses)), l.listings.snapshot()
	for _, id := range s.sharedTables {
		if findings[id], err = s.inspectKnownTable(id); err != nil {
			return err
		}
	}
	for store := range s.needed {
		if now.After(l.Tracker.InheritedLeaseExpiry()) { // until then, an earlier owner may write
			l.listings.list(l.Context(), l.Tracker, store, s.cluster.StoreNodes(store))
		}
		if err := s.inspectStore(store, findings); err != nil {
			return err
		}
	}
	return nil
}

// inspectKnownTable decides on a shared table that the state has, and that waits.
func (s *sharedScan) inspectKnownTable(id metasrv.TableID) (*tableInspection, error) {
	table, err := catalog.GetTable(s.view, id)
	if err != nil {
		return nil, err
	}
	route, err := router.Route(s.view, id)
	if err != nil {
		return nil, err
	}
	store, regions := metasrv.StoreID(table.SharedStoreId), len(route.Regions)
	listing, waiting := s.listings[store], slices.DeleteFunc(route.Regions, func(r *storagepb.RegionRecord) bool { return !router.AwaitsRestore(r) })
	f := &tableInspection{id: id, name: table.Name, state: stateWaiting, waitingRegions: len(waiting)}
	s.needed[store] = true
	definition, listed := listing.tables[id]
	switch creating := table.State == metasrvpb.TableState_TABLE_STATE_CREATING; {
	case listing.tables == nil:
		f.waitsFor = s.describeWait(store)
	case listed && definition == nil:
		f.state, f.change = stateDropped, f.newChange(storagepb.RestoreAction_RESTORE_ACTION_SET_ASIDE)
	case creating && listing.lacksDefinition(id):
		f.waitsFor, f.change = "its adoption", f.newChange(storagepb.RestoreAction_RESTORE_ACTION_PUBLISH)
	case creating, len(waiting) == regions && s.isNewer(definition, table):
		// This deletes nothing. The next round adopts the table again, if it was committed.
		f.waitsFor, f.change, f.awaitsSchema = "its newest definition", f.newChange(storagepb.RestoreAction_RESTORE_ACTION_SET_ASIDE), true
	default:
		f.waitsFor = fmt.Sprintf("a datanode of shared store %d that takes regions", store)
		f.change = s.assignOwners(f, route, waiting)
	}
	return f, nil
}

// isNewer reports whether a store has a usable definition of table from after the backup.
func (s *sharedScan) isNewer(definition *metasrvpb.Table, table *storagepb.TableRecord) bool {
	if !catalog.IsMaintained(definition.GetState()) || !catalog.ChangedAfterBackup(s.view, table, definition) {
		return false
	}
	_, why := checkDefinition(table.Id, definition)
	return why == "" && definition.SharedStoreId == table.SharedStoreId
}

func (s *sharedScan) describeWait(store metasrv.StoreID) string {
	switch {
	case len(s.cluster.StoreNodes(store)) == 0:
		return fmt.Sprintf("any datanode that reaches shared store %d", store)
	case s.listings[store].err != nil:
		return fmt.Sprintf("the list of the tables in shared store %d, which fails: %v", store, s.listings[store].err)
	}
	return fmt.Sprintf("the end of earlier leases, and the list of the tables in shared store %d", store)
}

// assignOwners returns the change that gives the waiting regions their owners, or nil.
func (s *sharedScan) assignOwners(f *tableInspection, route *storagepb.RouteRecord, waiting []*storagepb.RegionRecord) *storagepb.RestoreTable {
	change, nodes := f.newChange(storagepb.RestoreAction_RESTORE_ACTION_ELECT), s.cluster.PossibleOwners(route, 0)
	rules, _ := s.cluster.Rules(f.id) // unreadable rules must not leave a region without an owner
	for _, region := range waiting {
		among := nodes
		if len(region.Replicas) == 1 && slices.Contains(nodes, metasrv.NodeID(region.Replicas[0].NodeId)) {
			among = []metasrv.NodeID{metasrv.NodeID(region.Replicas[0].NodeId)} // the elector counts it for that node already
		}
		i := s.elector.ChooseWithRules(rules, 0, among)
		if i < 0 {
			return nil
		}
		node, _ := s.cluster.Registration(among[i])
		change.Regions = append(change.Regions, &storagepb.RegionRecord{
			RegionId: region.RegionId, Replicas: []*storagepb.ReplicaRecord{{NodeId: uint64(among[i]), PlannedIncarnation: uint64(node.Incarnation)}},
		})
	}
	return change
}

// inspectStore adds the tables that store has and the state lacks to findings. If there are none,
// and no table waits, the store counts as compared.
func (s *sharedScan) inspectStore(store metasrv.StoreID, findings map[metasrv.TableID]*tableInspection) error {
	listing := s.listings[store]
	if listing.tables == nil {
		s.awaitsInventory = s.awaitsInventory || len(s.cluster.StoreNodes(store)) > 0
		s.unlistedStores = append(s.unlistedStores, s.describeWait(store))
		return nil
	}
	ids := slices.Collect(maps.Keys(listing.tables))
	for outcome, err := range router.RestoredTables(s.view) {
		if err != nil {
			return err
		}
		if listing.noDefinitions && outcome.DroppedTable.GetSharedStoreId() == uint64(store) {
			ids = append(ids, metasrv.TableID(outcome.TableId))
		}
	}
	compared := !slices.ContainsFunc(s.sharedTables, func(id metasrv.TableID) bool { return router.Stored(s.view, id).SharedStore() == store })
	for _, id := range ids {
		f, err := s.inspectUnknownTable(store, id)
		if err != nil {
			return err
		}
		if f != nil {
			findings[id], compared = f, false
		}
	}
	for _, node := range s.sharedNodes {
		if compared && storeOf(s.view, node) == store {
			s.comparedNodes = append(s.comparedNodes, uint64(node))
		}
	}
	return nil
}

// inspectUnknownTable decides whether to adopt a table of a store. It returns nil if the state has
// the table, or if the table was dropped or never committed.
func (s *sharedScan) inspectUnknownTable(store metasrv.StoreID, id metasrv.TableID) (*tableInspection, error) {
	listing := s.listings[store]
	definition := listing.tables[id]
	isOrphan, err := router.OrphanPredicate(s.view, id)
	if err != nil || catalog.TableValue(s.view, id) != nil {
		return nil, err
	}
	outcome, err := router.Restored(s.view, id)
	if err != nil || outcome.Discarded || !isOrphan(0) && id < catalog.NextTableID(s.view) || !listing.mayHaveRows(id) {
		return nil, err
	}
	f := &tableInspection{id: id, name: definition.GetTableName(), state: stateWaiting, waitsFor: "its adoption", missingFromState: true}
	f.change = f.newChange(storagepb.RestoreAction_RESTORE_ACTION_ADOPT)
	if outcome.DroppedTable != nil {
		if f.name = outcome.DroppedTable.Name; s.isNewer(definition, outcome.DroppedTable) {
			f.name, f.change.Definition = definition.TableName, definition
		}
		return f, nil
	}
	count, why := checkDefinition(uint64(id), definition)
	why = cmp.Or(listing.damaged[id], why)
	if why == "" && (definition.SharedStoreId != uint64(store) || !s.isPlausibleTableID(id)) {
		why = "its id or its store can't be used"
	}
	if why != "" {
		f.state, f.waitsFor, f.wouldLose = stateOrphaned, "a person, because "+why, "the table. Its objects stay in the store"
		f.change, f.forcedChange = nil, f.newChange(storagepb.RestoreAction_RESTORE_ACTION_DISCARD)
		return f, nil
	}
	f.change.Definition = definition
	for number := range uint32(count) {
		f.change.Regions = append(f.change.Regions, &storagepb.RegionRecord{RegionId: uint64(metasrv.NewRegionID(id, number))})
	}
	return f, nil
}
