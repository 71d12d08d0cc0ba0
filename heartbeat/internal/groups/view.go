package groups

import (
	"time"

	"github.com/metasrv/metasrv"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// GroupMember is the metasrv leader's view of one node in a datanode group.
type GroupMember struct {
	ID     metasrv.NodeID
	InSync bool
	// Registered is true if the node is registered. Otherwise the fields below are unknown, except
	// Silence.
	Registered  bool
	Incarnation metasrv.Incarnation
	// CanWrite is true if the node honors leases, which makes it eligible as writer.
	CanWrite bool
	State    metasrvpb.NodeState
	// Draining is true if the node is being drained. It is elected only if no other member can be.
	Draining bool
	// Silence is the time since the node's last heartbeat with a report: see Tracker.Silence.
	Silence time.Duration
	Report  GroupReport
	// Unreporting is true if the node sends heartbeats, but they contain no valid report.
	Unreporting bool
	// SetBack is true if the node's log is shorter than it was before the node restarted.
	SetBack bool
	// Unable is true if the node is the elected writer, but didn't start writing in time. Avoided
	// is true if the node is in backoff after a recent failure.
	Unable, Avoided bool
	// Final is true if the node is live, and has reported since the last lease from a previous
	// metasrv leader expired.
	Final bool
	// Storage is the UUID of a detached data folder of the node that still holds all acknowledged
	// writes, or "".
	Storage string
}

func (m GroupMember) isElectable() bool {
	return m.Registered && m.CanWrite && m.State == metasrvpb.NodeState_NODE_STATE_LIVE
}

// hasSeenWriter reports whether the node has seen an elected writer of its group.
func (m GroupMember) hasSeenWriter() bool { return m.Report.Epoch > 0 || m.Report.LogEpoch > 0 }

// GroupView is a group as the metasrv leader sees it at one moment.
type GroupView struct {
	Group *storagepb.GroupRecord
	// Members holds the status of each entry of Group.Members, in the same order.
	Members []GroupMember
	// Leased is true if the writer may still hold a valid lease.
	Leased bool
	// Known is the time since this metasrv leader first saw the group, or since its last process
	// pause. The first election uses it to give nodes time to report.
	Known time.Duration
	// Paused is the reason why writer failover is disabled, or "" if it is enabled.
	Paused string
	// WriterStorage is the UUID of a detached data folder of the writer that still holds all
	// acknowledged writes, or "".
	WriterStorage string
	// Due is true once all running nodes have had time to report: see Tracker.FirstReportDeadline.
	// AcceptLoss allows an election after a restore without waiting for silent nodes. Quarantined
	// is true until an operator confirms the restored state.
	Due, AcceptLoss, Quarantined bool
}

// Status returns the status of the group for display, without lease_ms.
func (v GroupView) Status(view state.View) *metasrvpb.GroupStatus { return Status(view, v.Group) }

// HasActiveWriter reports whether the group's elected writer has reported itself as active in the
// current epoch.
func (v GroupView) HasActiveWriter() bool {
	for _, m := range v.Members {
		if uint64(m.ID) == v.Group.WriterNodeId {
			return m.Report.Leads && m.Report.Epoch == v.Group.Epoch
		}
	}
	return false
}
