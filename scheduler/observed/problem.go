package observed

import (
	"fmt"
	"strings"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/catalog"
	"github.com/metasrv/metasrv/heartbeat"
	"github.com/metasrv/metasrv/internal/watermark"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/router"
)

// Problems describes what is wrong with regions, in messages for operators.
type Problems struct {
	cluster *Cluster
	health  router.Health
}

// Problems returns a reporter for the region problems in c. paused is the reason why failover is
// paused, or "".
func (c *Cluster) Problems(paused string) Problems {
	health := router.Health{
		Condition: c.Condition, Succession: c.Succession, Storage: c.EarlierStorage, Paused: paused,
		Refusal: c.instructionError, Unreporting: c.OmitsReplicaReport, HasNextOwner: c.hasNextOwner,
	}
	if c.Tracker != nil {
		health.Silence = func(node uint64) time.Duration { return c.Tracker.Silence(c.nodes[metasrv.NodeID(node)], c.Now) }
	}
	return Problems{cluster: c, health: health}
}

// Of describes what is wrong with region, or returns "" if no problem is known. If the region is
// waiting for a lease to expire, the text includes the expiry time.
func (p Problems) Of(r router.Record, region *storagepb.RegionRecord) string {
	health := p.health
	if watermark.IsSet(region) && p.cluster.Tracker != nil {
		health.Condition = p.cluster.watermarkCondition(region)
	}
	problem := health.Problem(r, region)
	if !catalog.IsMaintained(r.Table.GetState()) {
		return problem
	}
	if found, ok := p.cluster.blockedRegion(region); ok && !router.AwaitsRestore(region) {
		return p.cluster.blockedProblem(region, found)
	}
	if version := p.cluster.MissingDataVersion(metasrv.StoreID(r.Route.GetSharedStoreId())); version != 0 && problem != "" {
		problem += fmt.Sprintf("; a datanode of the store needs a program that supports data version %d", version)
	}
	if reported := p.cluster.reportedProblems(region); len(reported) > 0 {
		problem = strings.TrimSuffix(strings.Join(reported, "; ")+"; "+problem, "; ")
	}
	w, waits := p.cluster.LeaseWait(region)
	switch leader := LeaderNode(region); {
	case !waits && p.cluster.fullDisks[leader]:
		return strings.TrimSuffix(fmt.Sprintf("node %d leads it, but its disk is full; %s", leader, problem), "; ")
	case !waits && problem == "" && p.cluster.expiredLeases[leader]:
		return fmt.Sprintf("node %d leads it, but its lease has expired; see: metactl node get %d", leader, leader)
	case !waits:
		return problem
	case problem == "" && w.Silent:
		silence := p.health.Silence(uint64(w.Node)).Round(time.Second)
		problem = fmt.Sprintf("node %d, which leads it, has sent no heartbeats for %s, but may still serve it", w.Node, silence)
	case problem == "":
		problem = fmt.Sprintf("it is taken from node %d, which leads it", w.Node)
	}
	return fmt.Sprintf("%s; it waits until %s for the last lease of node %d", problem, ClockTime(w.Until, p.cluster.Now), w.Node)
}

// watermarkCondition is Condition, but also knows the followers below the low watermark of region.
func (c *Cluster) watermarkCondition(region *storagepb.RegionRecord) func(*storagepb.ReplicaRecord) router.Condition {
	return func(r *storagepb.ReplicaRecord) router.Condition {
		if found := c.ElectionCondition(region)(r); found != router.Silent {
			return found
		}
		return c.Condition(r)
	}
}

// instructionError returns the error that r's node reported for an instruction about r, or "" if
// there is none.
func (c *Cluster) instructionError(r *storagepb.ReplicaRecord) string {
	if c.Tracker == nil || c.Damage(r) != "" || c.IsBlocked(r) { // reportedProblems names the cause
		return ""
	}
	return c.Tracker.LastInstructionError(metasrv.NodeID(r.GetNodeId()), metasrv.ReplicaID(r.GetReplicaId()))
}

// NodeProblem returns why a node can't serve although it sends heartbeats. It returns "" if no
// problem is known.
func NodeProblem(s heartbeat.NodeStatus, cfg heartbeat.Config) string {
	var found []string
	if OmitsReplicaReport(s, cfg) {
		found = append(found, fmt.Sprintf(
			"for %s its heartbeats have had no report of its replicas, so it gets no leases: look at its disk and log", s.Unreported.Round(time.Second)))
	}
	if s.Stat.GetDiskFull() {
		found = append(found, "its disk is full, so it refuses rows")
	}
	if s.Fault.Cause != 0 && s.Unable != s.Fault.String() {
		found = append(found, s.Fault.String())
	}
	if s.Unable != "" {
		found = append(found, s.Unable+"; other nodes are preferred for now")
	}
	if s.ProtocolError != "" {
		found = append(found, s.ProtocolError)
	}
	if s.Implausible != "" {
		found = append(found, "it keeps reporting implausible stats, such as "+s.Implausible+": look at its counters, and at the capacity that it states")
	}
	if !s.Unreached.IsZero() {
		found = append(found, fmt.Sprintf("a caller could not reach it at %s at %s UTC, and created a table without it: "+
			"look at the address that it advertises, and at firewalls", s.Record.GetPeer().GetAddr(), s.Unreached.UTC().Format(time.TimeOnly)))
	}
	return strings.Join(found, "; ")
}
