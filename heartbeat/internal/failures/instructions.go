package failures

import (
	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/heartbeat/internal/reports"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// instructionFailures has the instructions that failed on a node, by replica.
type instructionFailures map[metasrv.ReplicaID]instructionFailure

type instructionFailure struct {
	region  metasrv.RegionID
	message string
	count   int
	// epoch and conf are the replica's reported leader epoch and conf version at the time of the
	// failure. If the replica later reports other values, a retry has succeeded.
	epoch, conf uint64
}

// persistentFailureThreshold is the number of failed attempts after which an instruction's failure
// counts as persistent. Instructions are retried with every heartbeat.
const persistentFailureThreshold = 2

// PersistentFailure returns the error of an instruction that has failed repeatedly for the given
// replica, or "".
func (n *Node) PersistentFailure(region metasrv.RegionID, replica metasrv.ReplicaID) string {
	found := n.instructions[replica]
	report := n.reported.Replicas.Get(region, replica)
	if found.count < persistentFailureThreshold || found.epoch != report.LeaderEpoch || found.conf != report.ConfVersion {
		return ""
	}
	return found.message
}

// ClearInstructionFailures clears the failed instructions of table, once its replicas match the
// replicated state.
func (n *Node) ClearInstructionFailures(table metasrv.TableID) {
	for id, r := range n.instructions {
		if r.region.Table() == table {
			delete(n.instructions, id)
		}
	}
}

// LastError returns the error of the last failed instruction for a replica, or "".
func (n *Node) LastError(replica metasrv.ReplicaID) string {
	return n.instructions[replica].message
}

// RecordReplies records the errors in the node's instruction replies.
func (n *Node) RecordReplies(replies []*metasrvpb.InstructionReply) {
	for _, reply := range replies {
		id := metasrv.ReplicaID(reply.GetReplicaId())
		known, is := n.instructions[id]
		if reply.GetError() == "" || id == 0 || !is && len(n.instructions) >= reports.MaxInstructionFailures {
			continue
		}
		if n.instructions == nil {
			n.instructions = instructionFailures{}
		}
		region := metasrv.RegionID(reply.GetRegionId())
		report := n.reported.Replicas.Get(region, id)
		if known.epoch != report.LeaderEpoch || known.conf != report.ConfVersion {
			known.count = 0
		}
		n.instructions[id] = instructionFailure{
			region: region, message: reports.TruncateFailureMessage(reply.GetError()), count: known.count + 1, epoch: report.LeaderEpoch, conf: report.ConfVersion,
		}
	}
}
