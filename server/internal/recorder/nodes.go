package recorder

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/heartbeat"
	"github.com/metasrv/metasrv/internal/mention"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// The keys of the conditions of nodes. The value of an outage is the kind of its latest event.
const (
	outagePrefix    = "outage/"
	suspicionPrefix = "suspicion/"

	kindNodeSuspect = "node_suspect"
	kindNodeDown    = "node_down"
	kindNodeStopped = "node_stopped"
)

// nodeEvent returns an event whose message begins with the node.
func nodeEvent(n *storagepb.NodeRecord, kind, format string, args ...any) event {
	name := "node " + mention.NodeID(n.GetPeer().GetId(), mention.NodeName(n.GetInfo().GetLabels()))
	if n.GetInfo().GetRole() == metasrvpb.NodeRole_NODE_ROLE_FRONTEND {
		name = "frontend " + name
	}
	if zone := n.GetInfo().GetLabels()["zone"]; zone != "" {
		name += " in zone " + zone
	}
	return newEvent(classNode, kind, "%s %s", name, fmt.Sprintf(format, args...)).withNodes(n.GetPeer().GetId())
}

// observeNodes records the nodes that have failed or recovered.
func (r *Recorder) observeNodes(v state.View, now time.Time) {
	nodes, err := r.term.Tracker.Nodes(v, now)
	if err != nil {
		return // the health status reports it
	}
	current := map[string]bool{}
	for _, n := range nodes {
		outage, suspicion := outagePrefix+n.ID.String(), suspicionPrefix+n.ID.String()
		current[outage], current[suspicion] = true, true
		r.observeLiveness(outage, n, now)
		r.observeSuspicion(suspicion, n, now)
	}
	for _, key := range slices.Concat(r.conditions.absent(outagePrefix, current), r.conditions.absent(suspicionPrefix, current)) {
		r.conditions.set(key, "")
	}
}

func (r *Recorder) observeLiveness(key string, n heartbeat.NodeStatus, now time.Time) {
	known := r.conditions.known[key]
	// A frontend's stop is recorded at once, because the next metasrv leader would not know of it.
	hasLeft := n.Role == metasrvpb.NodeRole_NODE_ROLE_FRONTEND && !n.StoppingSince.IsZero()
	if n.State == metasrvpb.NodeState_NODE_STATE_LIVE && !hasLeft {
		if known != nil {
			outage := r.conditions.age(key, now)
			r.queue.add(nodeEvent(n.Record, "node_returned", "returned after %s", rounded(outage)).withDuration(outage))
			r.conditions.set(key, "")
		}
		return
	}
	silence := r.term.Tracker.Silence(n, now)
	var e event
	switch {
	case known.GetValue() == kindNodeDown, known.GetValue() == kindNodeStopped:
		return
	case !n.StoppingSince.IsZero():
		e = nodeEvent(n.Record, kindNodeStopped, "was stopped")
	case n.State == metasrvpb.NodeState_NODE_STATE_DOWN:
		e = nodeEvent(n.Record, kindNodeDown, "went down").withSeverity(severityError)
		e.TableIds = r.reportedTables(n.ID)
		if n.Role == metasrvpb.NodeRole_NODE_ROLE_FRONTEND || n.Record.GetDrain() == metasrvpb.NodeDrain_NODE_DRAIN_DRAINED {
			e.withSeverity(severityWarning)
		}
	case n.State == metasrvpb.NodeState_NODE_STATE_SUSPECT && known == nil && silence >= 2*r.term.Interval():
		after := min(silence, r.term.Tracker.Config().SuspectAfter) // so it precedes the failover
		e = nodeEvent(n.Record, kindNodeSuspect, "became suspect after %s of silence", rounded(after)).withSeverity(severityWarning)
		e.Event.TimeMs = now.Add(after - silence).UnixMilli()
	default:
		return
	}
	r.queue.add(e)
	r.conditions.put(&storagepb.EventCondition{Key: key, Value: e.Event.Kind, SinceMs: cmp.Or(known.GetSinceMs(), now.Add(-silence).UnixMilli())})
}

// reportedTables returns the tables in the last report of a node.
func (r *Recorder) reportedTables(node metasrv.NodeID) (ids []uint64) {
	for _, report := range r.term.Tracker.AppendRegions(nil, node) {
		ids = append(ids, uint64(report.Region.Table()))
	}
	return union(nil, ids)
}

// observeSuspicion records that a node sends heartbeats but can't serve, or that it serves again.
func (r *Recorder) observeSuspicion(key string, n heartbeat.NodeStatus, now time.Time) {
	switch {
	case n.Fault.Suspect:
		r.detections[key] = detection{isDetected: true}
		if _, changed := r.conditions.set(key, "suspected"); changed {
			r.queue.add(nodeEvent(n.Record, "node_cannot_serve", "was suspected: %s", n.Fault).withSeverity(severityWarning))
		}
	case r.conditions.known[key] != nil && n.State == metasrvpb.NodeState_NODE_STATE_LIVE && n.Fault.Cause == 0:
		if lasted, ended := r.endCondition(key, now); ended {
			r.queue.add(nodeEvent(n.Record, "node_recovered", "is no longer suspected, after %s", rounded(lasted)).withDuration(lasted))
		}
	}
}

// registrationEvents describes a change of a node's registration.
func registrationEvents(old, next *storagepb.NodeRecord) (all []event) {
	switch {
	case old == nil:
		return []event{nodeEvent(next, "node_joined", "joined at %s", next.GetPeer().GetAddr())}
	case next == nil:
		return []event{nodeEvent(old, "node_removed", "was removed")}
	case old.Incarnation != next.Incarnation && !next.Legacy: // a legacy node registers with each stream
		all = append(all, restartEvent(old, next))
	}
	if old.Drain != next.Drain {
		text := map[metasrvpb.NodeDrain]string{
			metasrvpb.NodeDrain_NODE_DRAIN_UNSPECIFIED: "gets replicas again",
			metasrvpb.NodeDrain_NODE_DRAIN_DRAINING:    "began to drain",
			metasrvpb.NodeDrain_NODE_DRAIN_DRAINED:     "was drained",
		}
		all = append(all, nodeEvent(next, "node_drain_changed", "%s", text[next.Drain]))
	}
	return all
}

func restartEvent(old, next *storagepb.NodeRecord) event {
	text, severity := "restarted", severityInfo
	if addr := next.GetPeer().GetAddr(); addr != old.GetPeer().GetAddr() {
		text += " at " + addr
	}
	if version := next.GetInfo().GetVersion(); version != old.GetInfo().GetVersion() {
		text += " with version " + version
	}
	if next.StorageGeneration != old.StorageGeneration && old.GetInfo().GetSharedStoreId() == 0 {
		text, severity = text+", on another or an empty disk", severityWarning
	}
	return nodeEvent(next, "node_restarted", "%s", text).withSeverity(severity)
}
