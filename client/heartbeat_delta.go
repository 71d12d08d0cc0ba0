package client

import (
	"math/rand/v2"

	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv/heartbeat/digest"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// beatsPerFullReport is the number of heartbeats from one full report to the next. A full report
// lists every replica.
const beatsPerFullReport = 60

// maxDigestOnlyBeats limits how many initial heartbeats of a stream may send a digest in place of
// the replica list.
const maxDigestOnlyBeats = 10

// ReplicaDigest returns an order-independent hash of stats. It covers only the fields that metasrv
// checks before granting a lease.
func ReplicaDigest(stats []*metasrvpb.RegionStat) uint64 { return digest.Of(stats) }

// deltaEncoder delta-encodes the replica lists of successive heartbeats on one stream.
type deltaEncoder struct {
	// sent holds the last reported state of each replica.
	sent map[replicaKey]*reportedReplica
	// listed holds the same records in the order of the last report. That order rarely changes, so
	// most lookups can skip the map.
	listed []*reportedReplica
	// slab holds preallocated records for a full report, contiguous for cache locality.
	slab []reportedReplica
	// round counts the encoded reports. beats counts the heartbeats since the last full report. The
	// next full report is due when beats reaches fullPeriod.
	round             uint64
	beats, fullPeriod int
	// digestOnlyBeats counts the heartbeats sent with a digest but no replica list.
	digestOnlyBeats int
}

// fillDigestOnly puts a digest of stats into request, in place of the replica list. This lets a new
// metasrv leader verify that nothing has changed, and fetch the nodes' full reports gradually. Only
// the first heartbeats of a stream may omit the list. fillDigestOnly returns false if the list must
// be sent.
func (d *deltaEncoder) fillDigestOnly(request *metasrvpb.HeartbeatRequest, stats []*metasrvpb.RegionStat) bool {
	if d.sent != nil || len(stats) == 0 || d.digestOnlyBeats == maxDigestOnlyBeats {
		return false
	}
	d.digestOnlyBeats++
	sum := digest.Of(stats)
	request.Digest = &sum
	return true
}

// fillReplicas adds stats to request: all replicas for a full report, otherwise only the changed
// ones. The usage counters come from total, not from stats. A replica with non-zero counters always
// counts as changed.
func (d *deltaEncoder) fillReplicas(request *metasrvpb.HeartbeatRequest, stats []*metasrvpb.RegionStat, total usageCounts, full bool) {
	if full || d.beats >= d.fullPeriod {
		d.fullPeriod = beatsPerFullReport
		if d.sent == nil {
			// Jitter the first period, so that nodes that connect together don't keep sending their
			// full reports at the same time.
			d.fullPeriod -= rand.N(beatsPerFullReport / 2)
		}
		d.reset(len(stats))
		full = true
		request.RegionStats = make([]*metasrvpb.RegionStat, 0, len(stats))
	}
	d.beats++
	d.round++
	sum := uint64(0)
	for i, s := range stats {
		known, before := d.findOrCreateRecord(i, replicaKeyOf(s))
		var units capacityUnits
		if len(total.regions) > 0 {
			units = total.regions[replicaKeyOf(s)]
		}
		known.round = d.round
		if full || !before || units != (capacityUnits{}) || !known.isUnchanged(s) {
			known.update(s, units)
			stat := proto.CloneOf(s)
			stat.Rcus, stat.Wcus, stat.Ccus = units.rcus, units.wcus, units.ccus
			stat.Queries += units.queries
			request.RegionStats = append(request.RegionStats, stat)
		}
		sum += known.hash
	}
	d.listed = d.listed[:len(stats)]
	request.FullReport, request.Digest = full, &sum
	if len(d.sent) > len(stats) {
		d.fillRemovedReplicas(request)
	}
}

// reset clears the encoder, and sizes it for a full report with the given number of replicas.
func (d *deltaEncoder) reset(replicas int) {
	d.sent, d.listed, d.beats = make(map[replicaKey]*reportedReplica, replicas), make([]*reportedReplica, 0, replicas), 0
	d.slab = make([]reportedReplica, replicas)
}

// findOrCreateRecord returns or creates the record for key, the replica at index i of the current
// report. The second result reports whether the record already existed.
func (d *deltaEncoder) findOrCreateRecord(i int, key replicaKey) (known *reportedReplica, before bool) {
	if i < len(d.listed) && d.listed[i].key() == key {
		return d.listed[i], true
	}
	if known, before = d.sent[key]; !before {
		if len(d.slab) == 0 {
			d.slab = make([]reportedReplica, 1)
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

// fillRemovedReplicas adds the replicas that have disappeared since the previous report to
// request.RemovedReplicas.
func (d *deltaEncoder) fillRemovedReplicas(request *metasrvpb.HeartbeatRequest) {
	for key, known := range d.sent {
		if known.round != d.round {
			request.RemovedReplicas = append(request.RemovedReplicas, &metasrvpb.ReplicaRef{RegionId: key.region, ReplicaId: key.replica})
			delete(d.sent, key)
		}
	}
}
