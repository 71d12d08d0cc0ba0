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
	"github.com/metasrv/metasrv/router"
	"github.com/metasrv/metasrv/scheduler/decision"
	"github.com/metasrv/metasrv/scheduler/placement"
)

// CrowdedRegions describes the regions whose replicas are all in one failure domain, although a
// datanode in another domain is eligible.
type CrowdedRegions struct {
	Count uint64
	// Region, Table and Domain identify one such region. The suggested fix for that region is to
	// move a replica from node From to node To.
	Region   metasrv.RegionID
	Table    metasrv.TableName
	Domain   string
	From, To metasrv.NodeID
}

// domain is a zone or a host. An empty name is unknown.
type domain struct {
	name string
	// within tells hosts of the same name apart, as placement does.
	within [2]string
}

func zoneOf(labels map[string]string) domain { return domain{name: labels["zone"]} }

func hostOf(labels map[string]string) domain {
	return domain{name: labels["host"], within: [2]string{labels["zone"], labels["rack"]}}
}

// domains assigns the nodes to the failure domains of one level, and collects its crowded regions.
type domains struct {
	of map[uint64]domain
	// open has the nodes in a known domain that may get replicas.
	open []heartbeat.NodeStatus
	// mayCrowd is set if two datanodes share a domain, and open nodes are in several domains.
	mayCrowd bool
	found    CrowdedRegions
}

func newDomains(nodes []heartbeat.NodeStatus, domainOf func(labels map[string]string) domain) *domains {
	d := &domains{of: map[uint64]domain{}}
	seen := map[domain]bool{}
	shared := false
	for _, n := range nodes {
		info := n.Record.GetInfo()
		own := domainOf(info.GetLabels())
		if own.name == "" || n.Role != metasrvpb.NodeRole_NODE_ROLE_DATANODE {
			continue
		}
		d.of[uint64(n.ID)] = own
		shared = shared || seen[own]
		seen[own] = true
		if n.State == metasrvpb.NodeState_NODE_STATE_LIVE && n.Record.GetDrain() == metasrvpb.NodeDrain_NODE_DRAIN_UNSPECIFIED &&
			info.GetGroup() == "" && info.GetSharedStoreId() == 0 {
			d.open = append(d.open, n)
		}
	}
	d.mayCrowd = shared && len(d.targets(0, nil)) == 2
	return d
}

// targets returns the first two nodes in different domains that may get a replica. One of them is
// outside any given domain.
func (d *domains) targets(required metasrvpb.AbilitySet, rules []placement.Rule) (ids []metasrv.NodeID) {
	for _, n := range d.open {
		isNew := len(ids) == 0 || d.of[uint64(ids[0])] != d.of[uint64(n.ID)]
		if isNew && isEligible(n.Record.GetInfo(), required, rules) {
			ids = append(ids, n.ID)
		}
		if len(ids) == 2 {
			break
		}
	}
	return ids
}

// holdsAll reports whether region has several replicas, which are all in one known domain.
func (d *domains) holdsAll(region *storagepb.RegionRecord) bool {
	replicas := region.GetReplicas()
	if len(replicas) < 2 {
		return false
	}
	first, known := d.of[replicas[0].GetNodeId()]
	return known && !slices.ContainsFunc(replicas, func(other *storagepb.ReplicaRecord) bool { return d.of[other.GetNodeId()] != first })
}

// add counts a region if one domain holds it, and if one of the targets is outside that domain.
func (d *domains) add(table metasrv.TableName, region *storagepb.RegionRecord, targets []metasrv.NodeID) {
	if !d.holdsAll(region) {
		return
	}
	replicas := region.GetReplicas()
	from := replicas[len(replicas)-1].GetNodeId()
	i := slices.IndexFunc(targets, func(id metasrv.NodeID) bool { return d.of[uint64(id)] != d.of[from] })
	if i < 0 {
		return
	}
	if d.found.Count == 0 {
		d.found = CrowdedRegions{
			Region: metasrv.RegionID(region.GetRegionId()), Table: table, Domain: d.of[from].name, From: metasrv.NodeID(from), To: targets[i],
		}
	}
	d.found.Count++
}

// findCrowded fills in the crowded regions of each level, with at most one pass over the routes.
func (x *Index) findCrowded(ctx context.Context, levels ...*domains) error {
	levels = slices.DeleteFunc(levels, func(d *domains) bool { return !d.mayCrowd })
	if len(levels) == 0 {
		return nil
	}
	settings, err := decision.SettingsOf(x.View)
	if err != nil {
		return err
	}
	route := &storagepb.RouteRecord{}
	for stored, err := range x.routes(0, func(id metasrv.TableID, _ routeSummary) bool { return !x.nonPublic[id] }) {
		if err := cmp.Or(err, ctx.Err()); err != nil {
			return err
		}
		if err := stored.Decode(route); err != nil {
			return err
		}
		for _, d := range levels {
			if !slices.ContainsFunc(route.GetRegions(), d.holdsAll) {
				continue
			}
			table, err := catalog.GetStoredTable(x.View, metasrv.RegionID(route.GetRegions()[0].GetRegionId()).Table())
			if err != nil {
				return err
			}
			targets := d.targets(router.RequiredAbilities(route), placement.Rules(settings.Rules).For(table.ID, table.Name))
			for _, region := range route.GetRegions() {
				d.add(table.Name, region, targets)
			}
		}
	}
	return nil
}
