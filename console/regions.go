package console

import (
	"cmp"

	"github.com/metasrv/metasrv"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// region adds what the templates need to a region of the API, which may be nil.
type region struct{ *metasrvpb.RegionInfo }

func regionsOf(list *metasrvpb.ListRegionsResponse) []region {
	return mapSlice(list.GetRegions(), func(r *metasrvpb.RegionInfo) region { return region{r} })
}

func (r region) ID() metasrv.RegionID { return metasrv.RegionID(r.GetRegionId()) }

func (r region) AllReplicas() []replica {
	return mapSlice(r.GetReplicas(), func(c *metasrvpb.Replica) replica { return replica{c, r} })
}

// Leader returns the region leader, or nil.
func (r region) Leader() *metasrvpb.Replica {
	for _, c := range r.AllReplicas() {
		if c.Leads() {
			return c.Replica
		}
	}
	return nil
}

type replica struct {
	*metasrvpb.Replica
	Region region
}

func (c replica) Leads() bool { return c.GetRole() == metasrvpb.ReplicaRole_REPLICA_ROLE_LEADER }

// State returns leader, follower, learner, behind or lost.
func (c replica) State() string {
	switch {
	case c.GetLost():
		return "lost"
	case c.GetRole() == metasrvpb.ReplicaRole_REPLICA_ROLE_FOLLOWER && !c.GetInSync():
		return "behind"
	}
	return word(c.GetRole())
}

// Symbol returns the character that stands for State in the grid.
func (c replica) Symbol() string {
	return map[string]string{"leader": "L", "follower": "F", "learner": "+", "behind": "!", "lost": "×"}[c.State()]
}

// Lag returns the number of log entries that the replica lacks, by the latest reports.
func (c replica) Lag() string {
	own, leader := c.GetStat(), c.Region.Leader().GetStat()
	if own == nil || leader == nil || own.GetLogEpoch() != leader.GetLogEpoch() {
		return "–"
	}
	return formatCount(leader.GetLogSequence() - min(own.GetLogSequence(), leader.GetLogSequence()))
}

type regionsPage struct {
	*page
	Regions []region
	Note    string
	Pager   pager
}

func showRegions(p *page) error {
	request := &metasrvpb.ListRegionsRequest{NodeId: p.number("node"), OnlyProblems: p.Param("only") == "problems", Limit: pageSize, PageToken: p.Param("after")}
	list := read(p, skipEmptyPages(p.cluster.ListRegions, (*metasrvpb.ListRegionsResponse).GetRegions), request)
	// A page of the API ends with a whole table, which may have thousands of regions.
	regions, within := paginate(p, "from", regionsOf(list.Data), 2*pageSize)
	links := p.TokenPager(list.Data.GetNextPageToken())
	links.Previous, links.Next = within.Previous, cmp.Or(within.Next, links.Next)
	title := "Regions"
	if request.NodeId != 0 {
		title = "Regions on node " + p.names.withID(request.NodeId)
	}
	return p.render("regions", title, regionsPage{p, regions, list.Note, links})
}

type regionPage struct {
	*page
	Region      region
	Note        string
	Table       table
	Explanation *panel[*metasrvpb.ExplainRegionResponse]
	Charts      loadCharts
	Timeline    *timeline
}

func showRegion(p *page) error {
	parsed, err := metasrv.ParseRegionID(p.r.PathValue("id"))
	if err != nil {
		return err
	}
	id := uint64(parsed)
	found := fetch(p, p.cluster.GetRegion, &metasrvpb.GetRegionRequest{RegionId: id})
	definition := fetch(p, p.catalog.GetTable, &metasrvpb.GetTableRequest{TableId: uint64(parsed.Table())})
	r := regionPage{
		page: p, Timeline: fetchTimeline(p, timelineFilter{region: id}, 10),
		Explanation: fetch(p, p.scheduler.ExplainRegion, &metasrvpb.ExplainRegionRequest{RegionId: id}),
		Charts:      fetchCharts(p, &metasrvpb.GetLoadRequest{Subject: &metasrvpb.GetLoadRequest_RegionId{RegionId: id}}),
	}
	p.reads.Wait()
	if err := found.notFound(); err != nil {
		return err
	}
	r.Region, r.Note, r.Table = region{found.Data.GetRegion()}, found.Note, table{definition.Data.GetTable()}
	return p.render("region", "Region "+parsed.String(), r)
}
