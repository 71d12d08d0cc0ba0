package heartbeat

import (
	"strings"

	"github.com/metasrv/metasrv"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// LastInstructionError implements [Tracker.LastInstructionError].
func (l *failureLog) LastInstructionError(node metasrv.NodeID, replica metasrv.ReplicaID) string {
	ns := l.nodes.get(node)
	if ns == nil {
		return ""
	}
	ns.mu.Lock()
	defer ns.mu.Unlock()
	return ns.failures.instructions[replica].message
}

// RepeatedInstructionError implements [Tracker.RepeatedInstructionError].
func (l *failureLog) RepeatedInstructionError(node metasrv.NodeID, region metasrv.RegionID, replica metasrv.ReplicaID) string {
	ns := l.nodes.get(node)
	if ns == nil {
		return ""
	}
	ns.mu.Lock()
	defer ns.mu.Unlock()
	return ns.persistentFailure(region, replica)
}

const (
	// maxInstructionFailures is the number of failed instructions that are remembered for one node.
	maxInstructionFailures = 1024
	// maxFailureMessageBytes is the length at which the error message of a failed instruction is
	// truncated.
	maxFailureMessageBytes = 200
	// persistentFailureThreshold is the number of failed attempts after which an instruction's
	// failure counts as persistent. Instructions are retried with every heartbeat.
	persistentFailureThreshold = 2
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

// persistentFailure returns the error of an instruction that has failed repeatedly for the given
// replica, or "". ns.mu is held.
func (ns *nodeState) persistentFailure(region metasrv.RegionID, replica metasrv.ReplicaID) string {
	found := ns.failures.instructions[replica]
	report := ns.reports.get(region, replica)
	if found.count < persistentFailureThreshold || found.epoch != report.LeaderEpoch || found.conf != report.ConfVersion {
		return ""
	}
	return found.message
}

// recordFailedInstructions records the errors in a node's instruction replies.
func (s *stream) recordFailedInstructions(replies []*metasrvpb.InstructionReply) {
	if len(replies) == 0 {
		return
	}
	ns := s.node
	ns.mu.Lock()
	defer ns.mu.Unlock()
	for _, reply := range replies {
		id := metasrv.ReplicaID(reply.GetReplicaId())
		known, is := ns.failures.instructions[id]
		if reply.GetError() == "" || id == 0 || !is && len(ns.failures.instructions) >= maxInstructionFailures {
			continue
		}
		if ns.failures.instructions == nil {
			ns.failures.instructions = instructionFailures{}
		}
		region := metasrv.RegionID(reply.GetRegionId())
		report := ns.reports.get(region, id)
		if known.epoch != report.LeaderEpoch || known.conf != report.ConfVersion {
			known.count = 0
		}
		ns.failures.instructions[id] = instructionFailure{
			region: region, message: truncateFailureMessage(reply.GetError()), count: known.count + 1, epoch: report.LeaderEpoch, conf: report.ConfVersion,
		}
	}
}

func truncateFailureMessage(text string) string {
	if len(text) <= maxFailureMessageBytes {
		return text
	}
	return strings.ToValidUTF8(text[:maxFailureMessageBytes], "") + "…"
}

// clearInstructionFailures clears the failed instructions of table, once its replicas match the
// replicated state. ns.mu is held.
func (ns *nodeState) clearInstructionFailures(table metasrv.TableID) {
	for id, r := range ns.failures.instructions {
		if r.region.Table() == table {
			delete(ns.failures.instructions, id)
		}
	}
}
