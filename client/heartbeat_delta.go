package client

import (
	"math/rand/v2"

	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv/heartbeat/digest"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// fullReportPeriod is the number of heartbeats from one full report to the next. A full report
// lists every replica.
const fullReportPeriod = 60

// maxDigestOnly is the maximum number of heartbeats at the start of a stream that have only the
// digest of the replicas.
const maxDigestOnly = 10

// ReplicaDigest returns the digest of a node's replicas. It covers the fields on which a lease
// depends. The order of stats does not matter.
func ReplicaDigest(stats []*metasrvpb.RegionStat) uint64 { return digest.Of(stats) }

// deltaEncoder compares each list of replicas with the previous list on the same stream, and
// reports only the changes.
type deltaEncoder struct {
	// sent has the last reported state of each replica. listed has the same records in the order of
	// the last list. Most lists keep their order, so a record is usually found without a map
	// lookup.
	sent   map[replicaKey]*sentReplica
	listed []*sentReplica
	// slab has preallocated records for a full list. They are adjacent in memory, because they are
	// read in that order.
	slab []sentReplica
	// round counts the lists. beats counts the heartbeats since the last full list. The next full
	// list is due when beats reaches every.
	round        uint64
	beats, every int
	// digestOnly counts the requests that had only a digest.
	digestOnly int
}

// fillDigestOnly puts only the digest of the replicas into a request. It does so for the first
// requests of a stream, and returns false if the request needs a list. A new metasrv leader can
// tell from the digests that nothing has changed, and asks the nodes for their lists one after the
// other.
func (d *deltaEncoder) fillDigestOnly(request *metasrvpb.HeartbeatRequest, stats []*metasrvpb.RegionStat) bool {
	if d.sent != nil || len(stats) == 0 || d.digestOnly == maxDigestOnly {
		return false
	}
	d.digestOnly++
	sum := digest.Of(stats)
	request.Digest = &sum
	return true
}

// fill puts the replicas of a list into a request: all of them, or only the changed ones. The
// counters come from total, not from stats. A replica with non-zero counters always counts as
// changed.
func (d *deltaEncoder) fill(request *metasrvpb.HeartbeatRequest, stats []*metasrvpb.RegionStat, total counts, full bool) {
	if full || d.beats >= d.every {
		d.every = fullReportPeriod
		if d.sent == nil {
			// Many nodes may send their first list at the same time. A random offset spreads the
			// next ones.
			d.every -= rand.N(fullReportPeriod / 2)
		}
		d.begin(len(stats))
		full = true
		request.RegionStats = make([]*metasrvpb.RegionStat, 0, len(stats))
	}
	d.beats++
	d.round++
	sum := uint64(0)
	for i, s := range stats {
		known, before := d.recordAt(i, keyOf(s))
		var units capacityUnits
		if len(total.regions) > 0 {
			units = total.regions[keyOf(s)]
		}
		known.round = d.round
		if full || !before || units != (capacityUnits{}) || !known.unchanged(s) {
			known.update(s, units)
			stat := proto.CloneOf(s)
			stat.Rcus, stat.Wcus, stat.Ccus = units.rcus, units.wcus, units.ccus
			stat.Queries += units.queries
			request.RegionStats = append(request.RegionStats, stat)
		}
		sum += known.sum
	}
	d.listed = d.listed[:len(stats)]
	request.FullReport, request.Digest = full, &sum
	if len(d.sent) > len(stats) {
		d.remove(request)
	}
}

// begin resets the records before a full list with the given number of replicas.
func (d *deltaEncoder) begin(replicas int) {
	d.sent, d.listed, d.beats = make(map[replicaKey]*sentReplica, replicas), make([]*sentReplica, 0, replicas), 0
	d.slab = make([]sentReplica, replicas)
}

// recordAt returns the record of the replica at index i of a list. before reports whether the
// replica was sent before.
func (d *deltaEncoder) recordAt(i int, key replicaKey) (known *sentReplica, before bool) {
	if i < len(d.listed) && d.listed[i].key() == key {
		return d.listed[i], true
	}
	if known, before = d.sent[key]; !before {
		if len(d.slab) == 0 {
			d.slab = make([]sentReplica, 1)
		}
		known, d.slab = &d.slab[0], d.slab[1:]
		d.sent[key] = known
	}
	if i == len(d.listed) {
		d.listed = append(d.listed, nil)
	}
	d.listed[i] = known
	return known, before
}

// remove adds the replicas that are missing from the last list to request.RemovedReplicas.
func (d *deltaEncoder) remove(request *metasrvpb.HeartbeatRequest) {
	for key, known := range d.sent {
		if known.round != d.round {
			request.RemovedReplicas = append(request.RemovedReplicas, &metasrvpb.ReplicaRef{RegionId: key.region, ReplicaId: key.replica})
			delete(d.sent, key)
		}
	}
}
