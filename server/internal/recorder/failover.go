package recorder

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/internal/plural"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/scheduler/failover"
)

// TookOver implements failover.Observer.
func (r *Recorder) TookOver(t failover.Takeover) {
	took := t.Ended.Sub(t.Began)
	regions := plural.Count(t.Elected, "region") + " of " + plural.Count(len(t.Tables), "table")
	duration := rounded(took).String()
	if t.BeganEarlier || t.Leading < t.Elected {
		duration = "at least " + duration
	}
	var e event
	switch t.Cause {
	case failover.NodeStopping:
		e = newEvent(classNode, "handover", "node %d handed over %s in %s, before its stop", t.Node, regions, duration)
	case failover.NodeSilent:
		e = newEvent(classNode, "failover", "%s failed over from node %d, %s after its last heartbeat", regions, t.Node, duration)
		e.withSeverity(severityWarning)
	case failover.NodeUnable:
		e = newEvent(classNode, "failover", "%s failed over from node %d, which could not serve, in %s", regions, t.Node, duration)
		e.withSeverity(severityWarning)
	}
	for _, fault := range []struct {
		regions int
		text    string
	}{
		{t.Unclean, "got a leader that was not in sync, so rows may be lost"},
		{t.Elected - t.Leading, "got a leader that has not taken over yet"},
		{t.Leaderless, "could not fail over"},
	} {
		if fault.regions > 0 {
			e.withSeverity(severityError).Event.Message += ". " + plural.Count(fault.regions, "region") + " " + fault.text
		}
	}
	var tables []uint64
	for id := range t.Tables {
		tables = append(tables, uint64(id))
	}
	e.Event.TimeMs, e.Event.Regions = t.Ended.UnixMilli(), uint64(t.Elected)
	r.queue.add(e.withDuration(took).withNodes(uint64(t.Node)).withTables(r.term.View(), tables...).withTableNames())
}

// Recovered implements failover.Observer.
func (r *Recorder) Recovered(regions []*metasrvpb.RegionRecovery) {
	var nodes, tables []uint64
	var names []string
	for _, region := range regions {
		id := metasrv.RegionID(region.RegionId)
		tables = append(tables, uint64(id.Table()))
		names = append(names, id.String())
		if region.NodeId != 0 { // a shared region has no survivor
			nodes = append(nodes, region.NodeId)
		}
	}
	e := newEvent(classCluster, "regions_recovered", "an operator accepted the loss of rows, and recovered %s: %s",
		plural.Count(len(regions), "region"), strings.Join(names, ", "))
	e.Event.Regions = uint64(len(regions))
	r.queue.add(e.withSeverity(severityError).withNodes(nodes...).withTables(r.term.View(), tables...))
}

// writerEvents describes the election of another writer in a group.
func (r *Recorder) writerEvents(old, next *storagepb.GroupRecord) []event {
	from, to := old.GetWriterNodeId(), next.GetWriterNodeId()
	if from == 0 || to == 0 || from == to {
		return nil
	}
	if old.SuccessorNodeId == to {
		e := newEvent(classNode, "handover", "node %d handed group %s over to node %d", from, next.Name, to)
		return []event{r.withTablesOn(to, e).withNodes(from, to)}
	}
	e := newEvent(classNode, "failover", "group %s failed over from node %d to node %d", next.Name, from, to).withSeverity(severityWarning)
	former, _ := r.term.Tracker.Node(r.term.View(), metasrv.NodeID(from), time.Now()) // a removed node has no status
	if former.Heard && former.State != metasrvpb.NodeState_NODE_STATE_LIVE {
		e.withDuration(former.Age).Event.Message += fmt.Sprintf(", %s after the last heartbeat", rounded(former.Age))
	}
	if next.RecoveredEpoch != old.RecoveredEpoch {
		e.withSeverity(severityError).Event.Message += ". The new writer was not in sync, so rows may be lost"
	}
	return []event{r.withTablesOn(to, e).withNodes(from, to)}
}

// withTablesOn adds the tables with a replica on a node. It leaves out routes that can't be read,
// which the health status reports.
func (r *Recorder) withTablesOn(node uint64, e event) event {
	index, err := r.term.Placed.Index(r.term.Context())
	if err != nil {
		return e
	}
	hasReplica := func(region *storagepb.RegionRecord) bool {
		return slices.ContainsFunc(region.Replicas, func(replica *storagepb.ReplicaRecord) bool { return replica.NodeId == node })
	}
	var tables []uint64
	route := &storagepb.RouteRecord{}
	for stored, err := range index.OnNode(metasrv.NodeID(node), 0) {
		if err == nil && stored.Decode(route) == nil && slices.ContainsFunc(route.Regions, hasReplica) {
			tables = append(tables, route.TableId)
		}
	}
	return e.withTables(index.View, tables...)
}
