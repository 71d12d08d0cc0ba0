package regionsim

import (
	"context"
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client/clienttest"
	kit "github.com/metasrv/metasrv/client/datanode"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/router"
	"github.com/metasrv/metasrv/router/partition"
)

// ancestry is what the checks of splits, merges and truncations know about a region.
type ancestry struct {
	// hosts has the keys that clients write to the region, in turn.
	hosts []string
	// inherited has the rows from the region's sources.
	inherited []row
	// targets has the regions that have replaced the region, with its log up to end. wasChecked is
	// set if no loss of the region had been accepted by then.
	targets    []*region
	end        int
	wasChecked bool
}

// allHosts is the number of keys that clients write.
const allHosts = 1000

func hostName(i int) string { return fmt.Sprintf("h%03d", i) }

func hostsIn(keys *metasrvpb.RegionKeys, table *metasrvpb.Table) (hosts []string) {
	set, err := partition.NewKeys(keys, table.GetSchema())
	if err != nil {
		panic(err)
	}
	for i := range allHosts {
		if host := hostName(i * 387 % allHosts); hasHost(set, host) { // all hosts, in scattered order
			hosts = append(hosts, host)
		}
	}
	return hosts
}

// hostOf returns the key of a write.
func (a *ancestry) hostOf(write uint64) string {
	if len(a.hosts) == 0 {
		return ""
	}
	return a.hosts[write%uint64(len(a.hosts))]
}

// modelOf returns the model of a region, or nil. c.mu is held.
func (c *cluster) modelOf(id uint64) *region {
	if i := slices.IndexFunc(c.regions, func(g *region) bool { return g.id == id }); i >= 0 {
		return c.regions[i]
	}
	return nil
}

// activate checks a filled replica that takes its first role, in config. The first such replica
// starts the clients of its region, and ends those of the sources. c.mu is held.
func (c *cluster) activate(r *replica, config *metasrvpb.RegionConfig) {
	lineage, rows := config.GetLineage(), rowsIn(r.region, r.log)
	if g := c.modelOf(r.region); g != nil {
		if !slices.Equal(g.inherited, rows) && !g.lossAccepted {
			c.problem("region %d: its replicas begin with %d and with %d rows", g.id, len(g.inherited), len(rows))
		}
		return
	}
	g := &region{c: c, id: r.region, table: uint64(metasrv.RegionID(r.region).Table()), hosts: hostsIn(lineage.GetKeys(), r.table), inherited: rows}
	c.event("region %d begins with %d rows of %v", g.id, len(rows), lineage.GetSources())
	c.begin(g)
	var want []row
	for _, s := range lineage.GetSources() {
		source := c.modelOf(s.GetRegionId())
		source.wasChecked = source.wasChecked || !source.lossAccepted
		source.targets, source.end, source.lossAccepted = append(source.targets, g), int(s.GetLogSequence()), true
		g.lossAccepted, g.last = g.lossAccepted || !source.wasChecked, source.last
		want = append(want, source.inherited...)
		for _, w := range source.acknowledged {
			if source.checkNotReplaced(w); w.write != 0 {
				want = append(want, row{source.id, w.write, source.hostOf(w.write)})
			}
		}
	}
	if !lineage.GetTruncated() && !g.lossAccepted {
		g.acknowledged = []logPosition{{length: 1}}
		g.checkInherited(want)
	}
}

// checkInherited checks that the region has each of its rows in want once, and no other keys.
func (g *region) checkInherited(want []row) {
	have, own := map[row]int{}, map[string]bool{}
	for _, host := range g.hosts {
		own[host] = true
	}
	for _, r := range g.inherited {
		if have[r]++; have[r] > 1 || !own[r.host] && r.host != "" {
			g.c.problem("region %d has row %v twice, or although it belongs to another region", g.id, r)
			return
		}
	}
	if lost := slices.DeleteFunc(want, func(r row) bool { return !own[r.host] || have[r] > 0 }); len(lost) > 0 {
		g.c.problem("region %d lacks %d acknowledged rows of its sources, such as %v", g.id, len(lost), lost[0])
	}
}

// checkNotReplaced checks that the targets of a region have an acknowledged write. c.mu is held.
func (g *region) checkNotReplaced(w logPosition) {
	if g.wasChecked && w.length > g.end && !g.isGivenUp() {
		g.c.problem("region %d was replaced at write %d, but has acknowledged write %d", g.id, g.end, w.length)
	}
}

// isGivenUp reports whether an operator has accepted the loss of a region that replaces g.
func (g *region) isGivenUp() bool {
	return slices.ContainsFunc(g.targets, func(t *region) bool { return t.lossAccepted && !t.wasChecked || t.isGivenUp() })
}

// useReplaced plays a frontend with an old route, which writes to and reads from a replaced region.
func (p *process) useReplaced(g *region, route *kit.Route) {
	_ = p.write(g) // acknowledge checks it
	_, err := p.manager.ReadIndex(p.ctx, route, 0)
	g.c.mu.Lock()
	defer g.c.mu.Unlock()
	if err == nil && !g.isGivenUp() {
		g.c.problem("region %d was replaced, but node %d still serves reads of it", g.id, p.n.id)
	}
}

// awaitsRole reports whether the node has a filled replica that the route names. c.mu is held.
func (n *datanode) awaitsRole() bool {
	return slices.ContainsFunc(n.disk.sorted(), func(r *replica) bool {
		return r.config.GetLineage().GetFilling() && (&region{c: n.c, id: r.region, table: uint64(metasrv.RegionID(r.region).Table())}).record() != nil
	})
}

// leftover returns what an ended repartition has left wrong in the region's table, or "". c.mu is
// held.
func (g *region) leftover() string {
	view := g.c.quorum.View()
	t, err := router.Get(view, metasrv.TableID(g.table))
	if err != nil || router.IsTableUnreconciled(view, metasrv.TableID(g.table)) {
		return ""
	}
	own := router.FindRegion(t.Route, metasrv.RegionID(g.id))
	switch lineage := own.GetLineage(); {
	case lineage == nil:
		return ""
	case !proto.Equal(lineage.Keys, partition.KeysOf(t.Table.GetPartitionRule(), uint32(slices.Index(t.Route.Regions, own)))):
		return fmt.Sprintf("it has the keys %v under the rule %v", lineage.Keys, t.Table.GetPartitionRule())
	case lineage.Sealed || len(lineage.Targets) > 0:
		return "it is still being replaced"
	case slices.ContainsFunc(g.c.nodes, func(n *datanode) bool { return n.dead }): // a target may have no leader
		return ""
	}
	for _, n := range g.c.nodes {
		for id := range n.disk.replicas {
			if region := metasrv.RegionID(id); n.canLead(id) && uint64(region.Table()) == g.table && router.FindRegion(t.Route, region) == nil {
				return fmt.Sprintf("node %d still has region %d", n.id, id)
			}
		}
	}
	return ""
}

// repartition splits, merges or truncates, and sometimes cancels that.
func (f *fault) repartition() {
	view := readPlan(f.quorum.View())
	t := view.table(f.region().table)
	regions := t.Route.GetRegions()
	if len(regions) == 0 {
		return
	}
	id := regions[f.random.IntN(len(regions))].RegionId
	request := merge(id)
	switch draw := f.random.IntN(6); {
	case draw == 0:
		request = truncate(t.Table.GetName().GetTableName())
		request.GetTruncateTable().TableId = t.Table.GetId()
		f.requestDeletion(t.Table.GetId(), detachedTruncationTime)
	case draw <= len(regions) && len(regions) > 1 || len(regions) >= 4:
	case t.Table.GetPartitionRule().GetHash() != nil:
		request = split(id)
	default:
		request = split(id, hostName(1+f.random.IntN(allHosts-1)))
	}
	f.ask(request.String(), func(ctx context.Context, c metasrvpb.ClusterClient) error {
		started, err := c.StartProcedure(ctx, request)
		if err == nil && f.stays && f.pause(f.upTo(2*fillTime)) {
			_, err = c.CancelProcedure(ctx, &metasrvpb.CancelProcedureRequest{ProcedureId: started.GetProcedure().GetProcedureId()})
		}
		return err
	})
}

func split(region uint64, at ...string) *metasrvpb.StartProcedureRequest {
	r := &metasrvpb.SplitRegion{RegionId: region}
	for _, v := range at {
		r.At = append(r.At, partition.String(v).Proto())
	}
	return &metasrvpb.StartProcedureRequest{Procedure: &metasrvpb.StartProcedureRequest_SplitRegion{SplitRegion: r}}
}

func merge(region uint64) *metasrvpb.StartProcedureRequest {
	return &metasrvpb.StartProcedureRequest{Procedure: &metasrvpb.StartProcedureRequest_MergeRegions{MergeRegions: &metasrvpb.MergeRegions{RegionId: region}}}
}

func truncate(table string) *metasrvpb.StartProcedureRequest {
	return &metasrvpb.StartProcedureRequest{Procedure: &metasrvpb.StartProcedureRequest_TruncateTable{
		TruncateTable: &metasrvpb.TruncateTable{TableName: clienttest.TableName(table)},
	}}
}

// ranged gives a table a range rule with as many regions as its hash rule has.
func ranged(r *metasrvpb.CreateRequest) {
	rule, n := &metasrvpb.RangeRule{Columns: []string{"host"}}, int(r.PartitionRule.GetHash().GetPartitions())
	for i := 1; i <= n; i++ {
		bound := partition.MaxValue()
		if i < n {
			bound = partition.String(hostName(i * allHosts / n))
		}
		rule.Bounds = append(rule.Bounds, &metasrvpb.RangeBound{Values: []*metasrvpb.Value{bound.Proto()}})
	}
	r.PartitionRule.Rule = &metasrvpb.PartitionRule_Range{Range: rule}
}
