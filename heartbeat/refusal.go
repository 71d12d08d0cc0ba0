package heartbeat

import (
	"strings"

	"github.com/metasrv/metasrv"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// Refusal implements [Tracker.Refusal].
func (l *failureLog) Refusal(node metasrv.NodeID, replica metasrv.ReplicaID) string {
	ns := l.nodes.get(node)
	if ns == nil {
		return ""
	}
	ns.mu.Lock()
	defer ns.mu.Unlock()
	return ns.failures.refusals[replica].why
}

// SettledRefusal implements [Tracker.SettledRefusal].
func (l *failureLog) SettledRefusal(node metasrv.NodeID, region metasrv.RegionID, replica metasrv.ReplicaID) string {
	ns := l.nodes.get(node)
	if ns == nil {
		return ""
	}
	ns.mu.Lock()
	defer ns.mu.Unlock()
	return ns.persistentRefusal(region, replica)
}

const (
	// maxRefusals is the number of failed instructions that are remembered for one node.
	maxRefusals = 1024
	// maxRefusalBytes is the length at which the error message of a failed instruction is
	// truncated.
	maxRefusalBytes = 200
	// minPersistentRefusals is the number of failed attempts after which an instruction's failure
	// counts as persistent. Instructions are retried with every heartbeat.
	minPersistentRefusals = 2
)

// refusals has the instructions that failed on a node, by replica.
type refusals map[metasrv.ReplicaID]refusal

type refusal struct {
	region metasrv.RegionID
	why    string
	times  int
	// epoch and conf are the replica's reported leader epoch and conf version at the time of the
	// failure. A later change means that the instruction has succeeded.
	epoch, conf uint64
}

// persistentRefusal returns the error of an instruction that has failed repeatedly for the given
// replica, or "". ns.mu is held.
func (ns *nodeState) persistentRefusal(region metasrv.RegionID, replica metasrv.ReplicaID) string {
	found := ns.failures.refusals[replica]
	report := ns.reports.get(region, replica)
	if found.times < minPersistentRefusals || found.epoch != report.LeaderEpoch || found.conf != report.ConfVersion {
		return ""
	}
	return found.why
}

// noteReplies records the errors in a node's instruction replies.
func (s *stream) noteReplies(replies []*metasrvpb.InstructionReply) {
	if len(replies) == 0 {
		return
	}
	ns := s.node
	ns.mu.Lock()
	defer ns.mu.Unlock()
	for _, reply := range replies {
		id := metasrv.ReplicaID(reply.GetReplicaId())
		known, is := ns.failures.refusals[id]
		if reply.GetError() == "" || id == 0 || !is && len(ns.failures.refusals) >= maxRefusals {
			continue
		}
		if ns.failures.refusals == nil {
			ns.failures.refusals = refusals{}
		}
		region := metasrv.RegionID(reply.GetRegionId())
		report := ns.reports.get(region, id)
		if known.epoch != report.LeaderEpoch || known.conf != report.ConfVersion {
			known.times = 0
		}
		ns.failures.refusals[id] = refusal{
			region: region, why: truncateRefusal(reply.GetError()), times: known.times + 1, epoch: report.LeaderEpoch, conf: report.ConfVersion,
		}
	}
}

func truncateRefusal(text string) string {
	if len(text) <= maxRefusalBytes {
		return text
	}
	return strings.ToValidUTF8(text[:maxRefusalBytes], "") + "…"
}

// forgetRefusals clears the failed instructions of table, once its replicas match the replicated
// state. ns.mu is held.
func (ns *nodeState) forgetRefusals(table metasrv.TableID) {
	for id, r := range ns.failures.refusals {
		if r.region.Table() == table {
			delete(ns.failures.refusals, id)
		}
	}
}
