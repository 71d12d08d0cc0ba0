package client

import (
	"maps"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/heartbeat/digest"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// sentReplica is the last reported state of a replica. Each heartbeat compares thousands of them,
// so the struct is small and has few pointers.
type sentReplica struct {
	lease                             digest.Replica
	size, rows, logEpoch, logSequence uint64
	table                             metasrv.TableName
	queries                           uint32
	// sum is the digest of lease.
	sum uint64
	// counted is true if the last report had counters. Then the replica must be sent again without
	// counters.
	counted bool
	// round is the number of the last list with this replica.
	round uint64
	// extra has the fields that only few replicas use, nil if they are empty.
	extra *extraFields
}

type extraFields struct {
	attrs  map[string]string
	states []*metasrvpb.ReplicaState
}

func (r *sentReplica) key() replicaKey { return replicaKey{r.lease.RegionID, r.lease.ReplicaID} }

// update records the state of a replica that is being sent. It copies everything in s that may
// change later.
func (r *sentReplica) update(s *metasrvpb.RegionStat, units capacityUnits) {
	r.lease = digest.Stat(s)
	r.sum = r.lease.Sum()
	r.size, r.rows, r.logEpoch, r.logSequence = s.GetApproximateSize(), s.GetApproximateRows(), s.GetLogEpoch(), s.GetLogSequence()
	r.table = metasrv.TableName{
		Catalog: s.GetTableName().GetCatalogName(), Schema: s.GetTableName().GetSchemaName(), Table: s.GetTableName().GetTableName(),
	}
	r.queries = s.GetQueries()
	r.counted = units != (capacityUnits{})
	r.extra = nil
	if len(s.GetAttrs())+len(s.GetReplicaStates()) == 0 {
		return
	}
	r.extra = &extraFields{attrs: maps.Clone(s.GetAttrs()), states: make([]*metasrvpb.ReplicaState, len(s.GetReplicaStates()))}
	for i, state := range s.GetReplicaStates() {
		r.extra.states[i] = proto.CloneOf(state)
	}
}

// unchanged reports whether an idle replica can be left out of a report: its last report had no
// counts either, and nothing else has changed.
func (r *sentReplica) unchanged(s *metasrvpb.RegionStat) bool {
	return !r.counted && r.lease == digest.Stat(s) &&
		r.size == s.GetApproximateSize() && r.rows == s.GetApproximateRows() &&
		r.logEpoch == s.GetLogEpoch() && r.logSequence == s.GetLogSequence() && r.queries == s.GetQueries() &&
		r.table.Table == s.GetTableName().GetTableName() && r.table.Schema == s.GetTableName().GetSchemaName() &&
		r.table.Catalog == s.GetTableName().GetCatalogName() &&
		r.extra.same(s)
}

func (r *extraFields) same(s *metasrvpb.RegionStat) bool {
	if r == nil {
		return len(s.GetAttrs())+len(s.GetReplicaStates()) == 0
	}
	return maps.Equal(r.attrs, s.GetAttrs()) &&
		slices.EqualFunc(r.states, s.GetReplicaStates(), func(a, b *metasrvpb.ReplicaState) bool { return proto.Equal(a, b) })
}
