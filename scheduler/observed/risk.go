package observed

import (
	"context"
	"slices"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/catalog"
	"github.com/metasrv/metasrv/heartbeat"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
	"github.com/metasrv/metasrv/router"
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
	// OneHost has the regions whose replicas are all on one host.
	OneHost CrowdedRegions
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

// Risks finds regions in a single zone or on a single host, short tables and blocked table drops.
// nodes must list all registered nodes. It reads all routes if the datanodes are in several zones,
// or if some but not all of them share a host.
func (x *Index) Risks(ctx context.Context, nodes []heartbeat.NodeStatus) (r Risks, err error) {
	down := map[uint64]bool{}
	for _, n := range nodes {
		down[uint64(n.ID)] = n.State == metasrvpb.NodeState_NODE_STATE_DOWN || hasFailingDisk(n)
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
	if err != nil {
		return r, err
	}
	zones := newDomains(nodes, zoneOf)
	hosts := newDomains(nodes, hostOf)
	err = x.findCrowded(ctx, zones, hosts)
	r.OneZone = zones.found.Count
	r.Region = zones.found.Region
	r.Table = zones.found.Table
	r.Zone = zones.found.Domain
	r.From = zones.found.From
	r.To = zones.found.To
	r.OneHost = hosts.found
	return r, err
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
