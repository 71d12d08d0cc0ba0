package heartbeat

import (
	"iter"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/heartbeat/internal/registry"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

const (
	// DataVersionsMinVersion is the command version that introduced builds and data versions.
	DataVersionsMinVersion = registry.DataVersionsMinVersion
	// CohortPrefix is the prefix of the keys of cohort records.
	CohortPrefix = registry.CohortPrefix
)

// Cohort identifies the datanodes that share one data version.
type Cohort = registry.Cohort

// CohortOf returns the cohort of a datanode.
func CohortOf(info *metasrvpb.NodeInfo) Cohort { return registry.CohortOf(info) }

// CohortOfRecord returns the cohort that r describes.
func CohortOfRecord(r *storagepb.CohortRecord) Cohort { return registry.CohortOfRecord(r) }

// Cohorts iterates over the records of the cohorts that have a hold, or a version above 1. The
// iteration stops after an error.
func Cohorts(v state.View) iter.Seq2[*storagepb.CohortRecord, error] { return registry.Cohorts(v) }

// CheckDataVersion returns ErrNodeLacksAbility if a registered datanode doesn't support the data
// version of its cohort.
func CheckDataVersion(v state.View, id metasrv.NodeID) error { return registry.CheckDataVersion(v, id) }

// MayOpenRestoredRegions reports whether a datanode may get existing shared regions although
// CheckDataVersion refuses it, because a restore may have set the version of its cohort back.
func MayOpenRestoredRegions(v state.View, id metasrv.NodeID) bool {
	return registry.MayOpenRestoredRegions(v, id)
}

// addDataVersion compares a datanode's program with its cohort. hasCohorts is AnyCohort(v).
func (s *NodeStatus) addDataVersion(v state.View, hasCohorts bool) {
	if s.Role != metasrvpb.NodeRole_NODE_ROLE_DATANODE {
		return
	}
	if recorded := s.Record.GetInfo().GetDataVersions(); recorded != nil {
		s.DataVersions = recorded
	}
	s.CohortVersion = 1
	if hasCohorts {
		s.CohortVersion = registry.DataVersion(v, CohortOf(s.Record.GetInfo()))
	}
	s.LacksDataVersion = !s.DataVersions.Contains(s.CohortVersion)
}

// dataVersion returns HeartbeatResponse.data_version. It is 0 for a node that can't use it.
func (s *Session) dataVersion() uint32 {
	if s.info.GetDataVersions() == nil || !s.hasManagedReplicas() {
		return 0
	}
	return registry.DataVersion(s.cfg.Viewer.View(), CohortOf(s.info))
}
