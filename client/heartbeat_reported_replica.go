package client

import (
	"maps"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/heartbeat/digest"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// reportedReplica is the last reported state of a replica. Each heartbeat compares thousands of
// them, so the struct is small and has few pointers.
type reportedReplica struct {
	leaseFields                       digest.Replica
	size, rows, logEpoch, logSequence uint64
	schemaVersion                     uint64
	table                             metasrv.TableName
	queries                           uint32
	// hash is this replica's contribution to the heartbeat digest.
	hash uint64
	// hadUsage is true if the last report had non-zero usage counters. The next delta must then
	// include the replica, even if it is idle, so that metasrv sees the usage drop to zero.
	hadUsage bool
	// round is the deltaEncoder.round of the last report that included this replica.
	round uint64
	// extra holds the rarely used fields, or is nil if they are empty.
	extra *optionalReplicaFields
}

type optionalReplicaFields struct {
	attrs  map[string]string
	states []*metasrvpb.ReplicaState

	schemaError string
}

func (r *reportedReplica) key() replicaKey {
	return replicaKey{r.leaseFields.RegionID, r.leaseFields.ReplicaID}
}

// update stores s as the last reported state. It makes a deep copy, because s may be modified
// later.
func (r *reportedReplica) update(s *metasrvpb.RegionStat, units capacityUnits) {
	r.leaseFields = digest.Stat(s)
	r.hash = r.leaseFields.Sum()
	r.size, r.rows, r.logEpoch, r.logSequence = s.GetApproximateSize(), s.GetApproximateRows(), s.GetLogEpoch(), s.GetLogSequence()
	r.table = metasrv.TableName{
		Catalog: s.GetTableName().GetCatalogName(), Schema: s.GetTableName().GetSchemaName(), Table: s.GetTableName().GetTableName(),
	}
	r.queries = s.GetQueries()
	r.schemaVersion = s.GetSchemaVersion()
	r.hadUsage = units != (capacityUnits{})
	r.extra = nil
	if len(s.GetAttrs())+len(s.GetReplicaStates())+len(s.GetSchemaError()) == 0 {
		return
	}
	r.extra = &optionalReplicaFields{attrs: maps.Clone(s.GetAttrs()), states: make([]*metasrvpb.ReplicaState, len(s.GetReplicaStates()))}
	r.extra.schemaError = s.GetSchemaError()
	for i, state := range s.GetReplicaStates() {
		r.extra.states[i] = proto.CloneOf(state)
	}
}

// isUnchanged reports whether s equals the last reported state and that report had no usage counts.
// If so, an idle replica can be omitted from a delta report.
func (r *reportedReplica) isUnchanged(s *metasrvpb.RegionStat) bool {
	return !r.hadUsage && r.leaseFields == digest.Stat(s) &&
		r.size == s.GetApproximateSize() && r.rows == s.GetApproximateRows() &&
		r.logEpoch == s.GetLogEpoch() && r.logSequence == s.GetLogSequence() && r.queries == s.GetQueries() &&
		r.table.Table == s.GetTableName().GetTableName() && r.table.Schema == s.GetTableName().GetSchemaName() &&
		r.table.Catalog == s.GetTableName().GetCatalogName() &&
		r.schemaVersion == s.GetSchemaVersion() && r.extra.matches(s)
}

func (r *optionalReplicaFields) matches(s *metasrvpb.RegionStat) bool {
	if r == nil {
		return len(s.GetAttrs())+len(s.GetReplicaStates())+len(s.GetSchemaError()) == 0
	}
	return r.schemaError == s.GetSchemaError() && maps.Equal(r.attrs, s.GetAttrs()) &&
		slices.EqualFunc(r.states, s.GetReplicaStates(), func(a, b *metasrvpb.ReplicaState) bool { return proto.Equal(a, b) })
}
