package heartbeat

import (
	"fmt"
	"log/slog"
	"slices"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/heartbeat/internal/nodes"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// maxRequestsWithoutLease is how many requests a node may send before it names its first lease.
const maxRequestsWithoutLease = 100

// leaseNotNamed is the only mistake that ends without a full report.
const leaseNotNamed = "it sets lease_free_writes, but never lease_sequence, so a restore would wait for it"

// protocolError describes a mistake in a heartbeat, or returns "". Earlier releases accept such
// heartbeats, so the health status names them and the stream goes on.
func (s *Session) protocolError(req *metasrvpb.HeartbeatRequest, b nodes.HeartbeatSummary) string {
	isDatanode := s.reportedInfo.GetRole() != metasrvpb.NodeRole_NODE_ROLE_FRONTEND
	switch info := s.reportedInfo; {
	case s.stream.Legacy && (req.GetFullReport() || b.HasDigest):
		return "the first request of its stream lacks the field node, so it gets no leases or instructions"
	case info.GetKeepsLeases() && info.GetStorageUuid() == "":
		return "it sets keeps_leases without storage_uuid, so it gets no leases, and its regions never fail over"
	case !info.GetKeepsLeases() && (len(req.GetInSyncChanges()) > 0 || req.GetStopping() && isDatanode || req.GetLeaseFreeWrites()):
		return "it sends in_sync_changes, stopping or lease_free_writes without keeps_leases, so they are ignored"
	case !s.usesRegionLeases():
		return ""
	case b.Sequence == 0 || b.Duplicate:
		return fmt.Sprintf("its sequence is %d, but must begin with 1 and rise with each request", b.Sequence)
	case req.GetLeaseSequence() >= b.Sequence:
		return "its lease_sequence names no earlier request of the stream"
	case req.GetLeaseFreeWrites() && req.GetLeaseSequence() == 0 && s.firstLeased > 0 && b.Sequence > s.firstLeased+maxRequestsWithoutLease:
		return leaseNotNamed
	case req.GetFullReport() && !b.DigestMatches:
		return fmt.Sprintf("its digest is %#016x, but its full report has the digest %#016x, so it gets no leases", b.NodeDigest, b.Digest)
	case !req.GetFullReport() && !b.HasDigest && (req.NodeStat != nil || len(req.GetRegionStats()) > 0):
		return "its report has neither full_report nor digest, so it gets no leases"
	}
	for _, c := range req.GetInSyncChanges() {
		if c.GetLeaderEpoch() == 0 || c.GetConfVersion() == 0 || !slices.Contains(c.GetInSyncReplicaIds(), c.GetReplicaId()) {
			return fmt.Sprintf("its in-sync change of region %s lacks leader_epoch, conf_version, or its own replica_id in the set", metasrv.RegionID(c.GetRegionId()))
		}
	}
	for _, stat := range req.GetRegionStats() {
		if field := missingField(stat); field != "" {
			return fmt.Sprintf("its report of region %s lacks %s", metasrv.RegionID(stat.GetRegionId()), field)
		}
	}
	return ""
}

// missingField returns a required field that stat lacks, or "". A replica that is not open yet may
// have only its ids.
func missingField(stat *metasrvpb.RegionStat) string {
	hasRole := stat.GetRole() != metasrvpb.ReplicaRole_REPLICA_ROLE_UNSPECIFIED
	switch {
	case stat.GetRegionId() == 0:
		return "region_id"
	case stat.GetReplicaId() == 0:
		return "replica_id"
	case !hasRole && stat.GetLeaderEpoch() != 0:
		return "role"
	case hasRole && stat.GetLeaderEpoch() == 0:
		return "leader_epoch"
	case hasRole && stat.GetConfVersion() == 0:
		return "conf_version"
	case stat.GetLogSequence() > 0 && stat.GetLogEpoch() == 0:
		return "log_epoch"
	}
	return ""
}

// recordProtocolError keeps the mistake of a heartbeat until the node sends a correct full report.
func (s *Session) recordProtocolError(req *metasrvpb.HeartbeatRequest, b nodes.HeartbeatSummary) {
	previous, mistake := s.mistake, s.protocolError(req, b)
	if s.mistake = mistake; mistake != "" {
		s.cfg.Tracker.warnings.warn(s.log, "node breaks the heartbeat protocol", slog.String("error", mistake))
	} else if !req.GetFullReport() && previous != leaseNotNamed {
		return
	}
	s.stream.Node.Lock()
	defer s.stream.Node.Unlock()
	s.stream.Node.ProtocolError = mistake
}
