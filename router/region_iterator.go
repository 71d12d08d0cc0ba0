package router

import (
	"errors"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/heartbeat/succession"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// Field numbers of the stored records that regionIterator reads.
const (
	regionsField           = 3  // of RouteRecord
	replicationFactorField = 4  // of RouteRecord
	storedRegionIDField    = 1  // of RegionRecord
	regionEpochField       = 4  // of RegionRecord
	regionConfField        = 5  // of RegionRecord
	regionLeaderField      = 6  // of RegionRecord
	regionReplicasField    = 7  // of RegionRecord
	regionDemotingField    = 8  // of RegionRecord
	regionLineageField     = 9  // of RegionRecord
	watermarkEpochField    = 10 // of RegionRecord
	watermarkSequenceField = 11 // of RegionRecord
	recoveredEpochField    = 12 // of RegionRecord
	replicaIDField         = 1  // of ReplicaRecord
	replicaNodeField       = 2  // of ReplicaRecord
	replicaInSyncField     = 4  // of ReplicaRecord
	replicaDroppedField    = 5  // of ReplicaRecord
	replicaLearnerField    = 6  // of ReplicaRecord
	replicaGenerationField = 7  // of ReplicaRecord
	replicaEligibleField   = 8  // of ReplicaRecord
)

var errCorruptRoute = errors.New("a stored record can't be read")

// storedRegion has the fields of a RegionRecord that regionIterator reads.
type storedRegion struct {
	id                       metasrv.RegionID
	leaderEpoch, confVersion uint64
	leader                   metasrv.ReplicaID
	demoting                 bool
	watermark                succession.LogPosition
	recoveredEpoch           uint64
}

// storedReplica has the fields of a ReplicaRecord that regionIterator reads.
type storedReplica struct {
	id                       metasrv.ReplicaID
	node                     metasrv.NodeID
	storageGeneration        uint64
	inSync, dropped, learner bool
	eligible                 bool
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

// seek advances to the region with the given id, and reports whether it was found.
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
	var ignored varintFields
	record, it.rest, ok = it.scan(it.rest, regionsField, &ignored)
	return record, ok
}

// decode parses an encoded RegionRecord into the iterator's current region. It returns false on
// error.
func (it *regionIterator) decode(record []byte) bool {
	var region varintFields
	for it.replicaCount = 0; len(record) > 0; it.replicaCount++ {
		replica, rest, ok := it.scan(record, regionReplicasField, &region)
		if !ok {
			break
		}
		if it.replicaCount == MaxReplicas {
			it.err = errCorruptRoute // no valid region exceeds MaxReplicas
			break
		}
		var f varintFields
		it.scan(replica, 0, &f)
		r := &it.replicaBuffer[it.replicaCount]
		r.id, r.node, r.storageGeneration = metasrv.ReplicaID(f[replicaIDField]), metasrv.NodeID(f[replicaNodeField]), f[replicaGenerationField]
		r.inSync, r.dropped, r.learner = f[replicaInSyncField] != 0, f[replicaDroppedField] != 0, f[replicaLearnerField] != 0
		r.eligible = f[replicaEligibleField] != 0
		record = rest
	}
	r := &it.region
	r.id, r.leader = metasrv.RegionID(region[storedRegionIDField]), metasrv.ReplicaID(region[regionLeaderField])
	r.leaderEpoch, r.confVersion, r.demoting = region[regionEpochField], region[regionConfField], region[regionDemotingField] != 0
	r.watermark = succession.LogPosition{Epoch: region[watermarkEpochField], Sequence: region[watermarkSequenceField]}
	r.recoveredEpoch = region[recoveredEpochField]
	return it.err == nil
}

// varintFields has the varint fields of a message, by field number.
type varintFields [recoveredEpochField + 1]uint64

// scan parses the protobuf fields in b, and stores the varint fields in varints. It stops at the
// first nested message whose field number equals stop, and returns that message and the remaining
// bytes. If stop is 0, it parses all of b. ok is false at the end of b, and on error.
func (it *regionIterator) scan(b []byte, stop byte, varints *varintFields) (nested, rest []byte, ok bool) {
	for len(b) > 0 {
		var size int
		switch field, kind := b[0]>>3, protowire.Type(b[0]&7); {
		case field == 0:
			size = -1
		case kind == protowire.VarintType && int(field) < len(varints):
			if b = b[1:]; len(b) > 0 && b[0] < 0x80 {
				varints[field], size = uint64(b[0]), 1
			} else {
				varints[field], size = protowire.ConsumeVarint(b)
			}
		case kind == protowire.BytesType && field == stop:
			if nested, size = protowire.ConsumeBytes(b[1:]); size >= 0 {
				return nested, b[1+size:], true
			}
		default:
			_, _, size = protowire.ConsumeField(b)
		}
		if size < 0 {
			it.err = errCorruptRoute
			break
		}
		b = b[size:]
	}
	return nil, nil, false
}

// regionIDIn returns the region id in an encoded RegionRecord. It reads only the first field,
// because state.Encode always writes the id first.
func regionIDIn(record []byte) metasrv.RegionID {
	if len(record) == 0 || record[0] != storedRegionIDField<<3 {
		return 0
	}
	id, _ := protowire.ConsumeVarint(record[1:])
	return metasrv.RegionID(id)
}
