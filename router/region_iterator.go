package router

import (
	"errors"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/metasrv/metasrv"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// Field numbers of the stored records that regionIterator reads.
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

var errCorruptRoute = errors.New("a stored record can't be read")

// storedRegion has the fields of a RegionRecord that regionIterator reads.
type storedRegion struct {
	id                       metasrv.RegionID
	leaderEpoch, confVersion uint64
	leader                   metasrv.ReplicaID
	demoting                 bool
}

// storedReplica has the fields of a ReplicaRecord that regionIterator reads.
type storedReplica struct {
	id                       metasrv.ReplicaID
	node                     metasrv.NodeID
	storageGeneration        uint64
	inSync, dropped, learner bool
}

// role returns the role of one of the region's replicas.
func (r *storedRegion) role(replica storedReplica) metasrvpb.ReplicaRole {
	switch {
	case replica.id == r.leader:
		return metasrvpb.ReplicaRole_REPLICA_ROLE_LEADER
	case replica.learner:
		return metasrvpb.ReplicaRole_REPLICA_ROLE_LEARNER
	}
	return metasrvpb.ReplicaRole_REPLICA_ROLE_FOLLOWER
}

// regionIterator reads the regions of an encoded RouteRecord in partition order, without
// allocating. All code that reads regions without decoding the route uses it:
//
//	it := regionIterator{rest: route}
//	for it.next() {
//		use(it.region, it.replicas())
//	}
//	return it.err
type regionIterator struct {
	// rest is the unread part of the route.
	rest []byte
	// err is set if the route is corrupt. The iteration then ends.
	err    error
	region storedRegion

	replicaCount  int
	replicaBuffer [MaxReplicas]storedReplica
}

// next reads the next region. It returns false at the end of the route, and after an error.
func (it *regionIterator) next() bool {
	record, ok := it.nextRecord()
	return ok && it.decode(record)
}

// seek reads the region with an id, and reports whether the unread part of the route has it.
func (it *regionIterator) seek(id metasrv.RegionID) bool {
	for record, ok := it.nextRecord(); ok; record, ok = it.nextRecord() {
		if regionIDIn(record) == id {
			return it.decode(record)
		}
	}
	return false
}

// replicas returns the replicas of the current region, including dropped ones. They are valid until
// the iterator advances.
func (it *regionIterator) replicas() []storedReplica { return it.replicaBuffer[:it.replicaCount] }

// nextRecord returns the next encoded RegionRecord without reading its fields.
func (it *regionIterator) nextRecord() (record []byte, ok bool) {
	const regionTag = regionsField<<3 | byte(protowire.BytesType)
	for len(it.rest) > 0 && it.err == nil {
		var size int
		if ok = it.rest[0] == regionTag; ok {
			it.rest = it.rest[1:]
			record, size = protowire.ConsumeBytes(it.rest)
		} else {
			_, _, size = protowire.ConsumeField(it.rest)
		}
		if size < 0 {
			it.err = errCorruptRoute
			break
		}
		if it.rest = it.rest[size:]; ok {
			return record, true
		}
	}
	return nil, false
}

// decode makes an encoded RegionRecord the current region. It returns false after an error.
func (it *regionIterator) decode(record []byte) bool {
	it.region, it.replicaCount = storedRegion{}, 0
	it.err = state.EachField(record, func(field protowire.Number, n uint64, replica []byte) error {
		switch field {
		case storedRegionIDField:
			it.region.id = metasrv.RegionID(n)
		case regionEpochField:
			it.region.leaderEpoch = n
		case regionConfField:
			it.region.confVersion = n
		case regionLeaderField:
			it.region.leader = metasrv.ReplicaID(n)
		case regionDemotingField:
			it.region.demoting = n != 0
		case regionReplicasField:
			return it.decodeReplica(replica)
		}
		return nil
	})
	return it.err == nil
}

func (it *regionIterator) decodeReplica(record []byte) error {
	if it.replicaCount == MaxReplicas {
		return errCorruptRoute // no command stores more
	}
	r := &it.replicaBuffer[it.replicaCount]
	*r = storedReplica{}
	it.replicaCount++
	return state.EachField(record, func(field protowire.Number, n uint64, _ []byte) error {
		switch field {
		case replicaIDField:
			r.id = metasrv.ReplicaID(n)
		case replicaNodeField:
			r.node = metasrv.NodeID(n)
		case replicaInSyncField:
			r.inSync = n != 0
		case replicaDroppedField:
			r.dropped = n != 0
		case replicaLearnerField:
			r.learner = n != 0
		case replicaGenerationField:
			r.storageGeneration = n
		}
		return nil
	})
}

// regionIDIn returns the id in an encoded RegionRecord. state.Encode writes it as the first field.
func regionIDIn(record []byte) metasrv.RegionID {
	if len(record) == 0 || record[0] != storedRegionIDField<<3 {
		return 0
	}
	id, _ := protowire.ConsumeVarint(record[1:])
	return metasrv.RegionID(id)
}
