package regionsim

import (
	"context"
	"math"
	"regexp"
	"slices"
	"strconv"
	"time"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// statCorruption puts a value that no datanode can have into a heartbeat.
type statCorruption struct {
	name  string
	spoil func(*metasrvpb.HeartbeatRequest)
}

var statCorruptions = []statCorruption{
	{"a wrapped counter", func(r *metasrvpb.HeartbeatRequest) { r.NodeStat.Wcus = math.MaxUint64 - 9 }},
	{"wrapped counters of 32 bits", func(r *metasrvpb.HeartbeatRequest) {
		r.NodeStat.Rcus = math.MaxUint32 - 9
		for _, s := range r.GetRegionStats() {
			s.Rcus = math.MaxUint32 - 9
		}
	}},
	{"a CPU usage in percent", func(r *metasrvpb.HeartbeatRequest) { r.NodeStat.CpuUsage = 97 }},
	{"a CPU usage that is not a number", func(r *metasrvpb.HeartbeatRequest) { r.NodeStat.CpuUsage = math.NaN() }},
	{"an absurd use of the disk", func(r *metasrvpb.HeartbeatRequest) { r.NodeStat.DiskUsedBytes = 1 << 62 }},
	{"absurd sizes of regions", func(r *metasrvpb.HeartbeatRequest) {
		for _, s := range r.GetRegionStats() {
			s.ApproximateSize = 1 << 62
		}
		if len(r.GetRegionStats()) == 0 { // each corrupted heartbeat needs a wrong value
			r.NodeStat.MemoryUsedBytes = 1 << 62
		}
	}},
}

// Upper bounds for the true stats of a datanode. A cluster has at most 20 regions, of which each
// uses a tenth of a node. A reservation counts as use, too.
const (
	maxUtilisation = 10
	maxRate        = 1000
	maxBytes       = 1 << 30
)

// wrongReports makes a datanode send a wrong value for up to 20 s.
func (f *fault) wrongReports() {
	if n := f.randomNode(func(n *datanode) bool { return running(n) && n.corrupt == nil }); n != nil {
		f.misreport(n, statCorruptions[f.random.IntN(len(statCorruptions))], time.Second+f.duration%(19*time.Second))
	}
}

// misreport makes a datanode send a wrong value for some time. It checks that metasrv shows no
// wrong value meanwhile, and counts each such heartbeat that it has served.
func (c *cluster) misreport(n *datanode, wrong statCorruption, lasts time.Duration) {
	term, settled := c.quorum.heardFrom(), c.isSettled()
	before, knewBefore := c.implausible()
	c.mu.Lock()
	c.event("node %d reports %s for %s", n.id, wrong.name, lasts)
	sent := -n.corrupted
	n.corrupt, n.corruptSince = wrong.spoil, time.Now()
	c.mu.Unlock()
	for began := time.Now(); time.Since(began) < lasts && c.pause(time.Second) && c.checkDropped(n); {
	}
	c.mu.Lock()
	n.corrupt = nil
	sent += n.corrupted
	c.mu.Unlock()
	after, knewAfter := c.implausible()
	if settled && knewBefore && knewAfter && term.Equal(c.quorum.heardFrom()) && after-before < sent {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.problem("metasrv has counted %d of %d heartbeats of node %d with %s", after-before, sent, n.id, wrong.name)
	}
}

var implausibleLine = regexp.MustCompile(`\nmetasrv_heartbeat_implausible_reports_total (\d+)\n`)

// implausible returns how many wrong reports the metasrv leader has counted. It returns false if
// there is no response, or no metasrv leader.
func (c *cluster) implausible() (int, bool) {
	leader, _ := c.leader()
	_, body, err := c.fetch("/metrics")
	line := implausibleLine.FindSubmatch(body)
	if err != nil || line == nil || !leader.leads() {
		return 0, false
	}
	count, err := strconv.Atoi(string(line[1]))
	return count, err == nil
}

// checkDropped checks that metasrv shows no impossible value for a node. It returns false if it has
// recorded a problem.
func (c *cluster) checkDropped(n *datanode) bool {
	ctx, cancel := context.WithTimeout(c.ctx, 500*time.Millisecond)
	defer cancel()
	resp, err := c.operator.Cluster().GetNode(ctx, &metasrvpb.GetNodeRequest{NodeId: n.id})
	node, stat := resp.GetNode(), resp.GetNode().GetStat()
	// The model's datanodes report no CPU usage.
	if err != nil || stat.GetCpuUsage() == 0 && max(stat.GetRcus(), stat.GetWcus()) <= maxRate*60 &&
		max(node.GetRcusPerSecond(), node.GetWcusPerSecond()) <= 2*maxRate && max(stat.GetDiskUsedBytes(), stat.GetMemoryUsedBytes()) <= maxBytes && !c.showsWrongReplica(ctx) {
		return true
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.problem("metasrv believes a wrong report of node %d: %v", n.id, node)
	return false
}

// showsWrongReplica reports whether metasrv shows an impossible value for any replica.
func (c *cluster) showsWrongReplica(ctx context.Context) bool {
	list, _ := c.operator.Cluster().ListRegions(ctx, &metasrvpb.ListRegionsRequest{}) // without a response, nothing is shown
	return slices.ContainsFunc(list.GetRegions(), func(region *metasrvpb.RegionInfo) bool {
		return slices.ContainsFunc(region.GetReplicas(), func(r *metasrvpb.Replica) bool {
			return r.GetStat().GetApproximateSize() > maxBytes || r.GetStat().GetRcus() > 0 // clients only write
		})
	})
}

// checkDecisionLoad checks that a move or a piece of advice is based only on load that the clients
// can have caused. c.mu is held.
func (c *cluster) checkDecisionLoad(d *metasrvpb.Decision) {
	b := d.GetBefore()
	values := append([]float64{b.GetFromUtilisation(), b.GetToUtilisation(), b.GetMeanUtilisation()}, d.GetForecast()...)
	if highest := slices.Max(values); highest > maxUtilisation || math.IsNaN(highest) {
		c.problem("a decision rests on a utilisation of %g: %v", highest, d)
	}
}
