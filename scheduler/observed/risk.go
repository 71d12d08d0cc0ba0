package observed

import (
	"cmp"
	"context"
	"slices"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/catalog"
	"github.com/metasrv/metasrv/heartbeat"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
	"github.com/metasrv/metasrv/router"
	"github.com/metasrv/metasrv/scheduler/decision"
	"github.com/metasrv/metasrv/scheduler/placement"
)

// Risks describes conditions that need no immediate action, but should be fixed.
type Risks struct {
	// OneZone counts the regions whose replicas are all in one zone, although a datanode in another
	// zone is eligible. Region, Table and Zone identify one such region. The suggested fix for that
	// region is to move a replica from node From to node To.
	OneZone  uint64
	Region   metasrv.RegionID
	Table    metasrv.TableName
	Zone     string
	From, To metasrv.NodeID
	// Undropped counts the dropped tables whose cleanup is blocked by a datanode. Node is one
	// such datanode.
	Undropped uint64
	Node      metasrv.NodeID
	// DiskFails is true if Node runs, but its disk refuses writes.
	DiskFails bool
	MinInSync MinInSyncRisks
	// Short is nil if no table has fewer replicas than usual.
	Short *ShortTables
}

func hasFailingDisk(n heartbeat.NodeStatus) bool {
	return n.State != metasrvpb.NodeState_NODE_STATE_DOWN && n.Stat.GetUnlistedReplicas() > 0
}

// Risks finds single-zone regions, short tables and blocked table drops. nodes must list all
// registered nodes. In a multi-zone cluster, Risks reads all routes.
func (x *Index) Risks(ctx context.Context, nodes []heartbeat.NodeStatus) (r Risks, err error) {
	zones, down, open := map[uint64]string{}, map[uint64]bool{}, []heartbeat.NodeStatus{}
	for _, n := range nodes {
		zone := n.Record.GetInfo().GetLabels()["zone"]
		zones[uint64(n.ID)], down[uint64(n.ID)] = zone, n.State == metasrvpb.NodeState_NODE_STATE_DOWN || hasFailingDisk(n)
		if zone != "" && n.Role == metasrvpb.NodeRole_NODE_ROLE_DATANODE && n.State == metasrvpb.NodeState_NODE_STATE_LIVE &&
			n.Record.GetDrain() == metasrvpb.NodeDrain_NODE_DRAIN_UNSPECIFIED && n.Record.GetInfo().GetGroup() == "" && n.Record.GetInfo().GetSharedStoreId() == 0 {
			open = append(open, n)
		}
	}
	if r.MinInSync, err = x.minInSyncRisks(); err != nil {
		return r, err
	}
	short, err := x.shortTables(ctx, nodes, r.MinInSync.Default)
	if err != nil {
		return r, err
	}
	if short.Count > 0 {
		r.Short = &short
	}
	err = r.addBlockedDrops(x.View, down)
	r.DiskFails = slices.ContainsFunc(nodes, func(n heartbeat.NodeStatus) bool { return n.ID == r.Node && hasFailingDisk(n) })
	if err != nil || len(firstAllowedNodeByZone(open, 0, nil)) < 2 {
		return r, err
	}
	settings, err := decision.SettingsOf(x.View)
	if err != nil {
		return r, err
	}
	route := &storagepb.RouteRecord{}
	for stored, err := range x.routes(0, func(id metasrv.TableID, _ routeSummary) bool { return !x.nonPublic[id] }) {
		if err := cmp.Or(err, ctx.Err()); err != nil {
			return r, err
		}
		if err := stored.Decode(route); err != nil {
			return r, err
		}
		regions := slices.DeleteFunc(route.GetRegions(), func(region *storagepb.RegionRecord) bool { return commonZone(region, zones) == "" })
		if len(regions) == 0 {
			continue
		}
		table, err := catalog.GetStoredTable(x.View, metasrv.RegionID(regions[0].GetRegionId()).Table())
		if err != nil {
			return r, err
		}
		targets := firstAllowedNodeByZone(open, router.RequiredAbilities(route), placement.Rules(settings.Rules).For(table.ID, table.Name))
		for _, region := range regions {
			r.addSingleZoneRegion(table.Name, region, commonZone(region, zones), targets)
		}
	}
	return r, nil
}

// firstAllowedNodeByZone maps each zone to its first node that may get a replica.
func firstAllowedNodeByZone(nodes []heartbeat.NodeStatus, required metasrvpb.AbilitySet, rules []placement.Rule) map[string]metasrv.NodeID {
	first := map[string]metasrv.NodeID{}
	for _, n := range nodes {
		labels := n.Record.GetInfo().GetLabels()
		_, found := first[labels["zone"]]
		if !found && isEligible(n.Record.GetInfo(), required, rules) {
			first[labels["zone"]] = n.ID
		}
	}
	return first
}

// commonZone returns the zone that holds all replicas of region. It returns "" if they span several
// zones, or if there are fewer than two.
func commonZone(region *storagepb.RegionRecord, zones map[uint64]string) string {
	replicas := region.GetReplicas()
	if len(replicas) < 2 {
		return ""
	}
	zone := zones[replicas[0].GetNodeId()]
	if slices.ContainsFunc(replicas, func(other *storagepb.ReplicaRecord) bool { return zones[other.GetNodeId()] != zone }) {
		return ""
	}
	return zone
}

// addSingleZoneRegion counts a single-zone region as a risk, if targets offers a node in another
// zone.
func (r *Risks) addSingleZoneRegion(table metasrv.TableName, region *storagepb.RegionRecord, zone string, targets map[string]metasrv.NodeID) {
	to := metasrv.NodeID(0)
	for other, node := range targets {
		if other != zone && (to == 0 || node < to) {
			to = node
		}
	}
	if to == 0 {
		return
	}
	if r.OneZone++; r.OneZone == 1 {
		replicas := region.GetReplicas()
		r.Table, r.Region, r.Zone = table, metasrv.RegionID(region.GetRegionId()), zone
		r.From, r.To = metasrv.NodeID(replicas[len(replicas)-1].GetNodeId()), to
	}
}

func (r *Risks) addBlockedDrops(v state.View, down map[uint64]bool) error {
	for table, err := range catalog.Pending(v) {
		if err != nil {
			return err
		}
		if table.GetState() == metasrvpb.TableState_TABLE_STATE_CREATING {
			continue
		}
		route, err := router.Route(v, metasrv.TableID(table.GetId()))
		if err != nil {
			return err
		}
		if node := nodeBlockingDrop(route, down); node != 0 && !router.IsShared(route) {
			r.Undropped, r.Node = r.Undropped+1, node
		}
	}
	return nil
}

// nodeBlockingDrop returns a down node that still has to drop one of route's replicas, or 0.
func nodeBlockingDrop(route *storagepb.RouteRecord, down map[uint64]bool) metasrv.NodeID {
	for _, region := range route.GetRegions() {
		for _, replica := range region.GetReplicas() {
			if !replica.GetDropped() && down[replica.GetNodeId()] {
				return metasrv.NodeID(replica.GetNodeId())
			}
		}
	}
	return 0
}
