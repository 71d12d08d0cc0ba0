package router

import (
	"iter"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/metasrv/metasrv/raftfsm/state"
)

// Field numbers of stored records that are read without decoding the whole record.
const (
	regionsField           = 3 // of RouteRecord
	wantedField            = 4 // of RouteRecord
	storedRegionIDField    = 1 // of RegionRecord
	regionEpochField       = 4 // of RegionRecord
	regionConfField        = 5 // of RegionRecord
	regionLeaderField      = 6 // of RegionRecord
	regionReplicasField    = 7 // of RegionRecord
	regionDemotingField    = 8 // of RegionRecord
	replicaIDField         = 1 // of ReplicaRecord
	replicaNodeField       = 2 // of ReplicaRecord
	replicaInSyncField     = 4 // of ReplicaRecord
	replicaDroppedField    = 5 // of ReplicaRecord
	replicaLearnerField    = 6 // of ReplicaRecord
	replicaGenerationField = 7 // of ReplicaRecord
)

// Values returns the stored routes of all tables in any state.
//
// Deprecated: use StoredBehind.
func Values(v state.View) iter.Seq[[]byte] {
	return func(yield func([]byte) bool) {
		for _, value := range v.Ascend(RoutePrefix, RouteStop) {
			if !yield(value) {
				return
			}
		}
	}
}

// ReplicasIn calls f for each replica in a stored route that is not dropped. f gets the node of the
// replica, and whether the replica leads its region. ReplicasIn reads only the necessary fields,
// which is ten times as fast as decoding the route.
func ReplicasIn(route []byte, f func(node uint64, leads bool)) error {
	return state.EachField(route, func(number protowire.Number, _ uint64, region []byte) error {
		if number != regionsField {
			return nil
		}
		leader := uint64(0)
		return state.EachField(region, func(number protowire.Number, n uint64, replica []byte) error {
			switch number {
			case regionLeaderField: // state.Encode writes it before the replicas
				leader = n
			case regionReplicasField:
				return replicaIn(replica, leader, f)
			}
			return nil
		})
	})
}

func replicaIn(replica []byte, leader uint64, f func(node uint64, leads bool)) error {
	r, err := readReplica(replica)
	if err == nil && r.dropped == 0 {
		f(r.node, r.id == leader)
	}
	return err
}
