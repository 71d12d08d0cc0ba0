package moves

import (
	"fmt"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/heartbeat"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/scheduler/observed"
)

const (
	// createTimeoutFactor is how long a node may take to create a new replica, in units of
	// --down-after.
	createTimeoutFactor = 3
	// defaultStallTimeout is how long a replica may make no progress if automatic repairs are off.
	defaultStallTimeout = 10 * time.Minute
	// progressRetention is how long the progress of a replica is remembered after the latest call
	// of stalledFor.
	progressRetention = time.Hour
)

// catchUps has the progress of replicas that are not in sync. Only one goroutine may use it.
type catchUps map[metasrv.ReplicaID]*catchUp

type catchUp struct {
	// checkedAt is the time of the latest call of stalledFor. progressAt is the time of the latest
	// progress.
	checkedAt, progressAt time.Time
	reported              bool
	report                heartbeat.RegionReport
}

// stalledFor returns how long a replica has made no progress. report is the current report of its
// node, if reported is true.
func (c catchUps) stalledFor(id metasrv.ReplicaID, report heartbeat.RegionReport, reported bool, now time.Time) time.Duration {
	known := c[id]
	if known == nil {
		known = &catchUp{progressAt: now}
		c[id] = known
	}
	before, is := known.report, report
	moved := before.LogEpoch != is.LogEpoch || before.LogSequence != is.LogSequence || before.Size != is.Size || before.Rows != is.Rows
	if reported != known.reported || moved {
		known.progressAt = now
	}
	known.checkedAt, known.reported, known.report = now, reported, report
	return now.Sub(known.progressAt)
}

// prune removes the replicas for which stalledFor was not called for a long time.
func (c catchUps) prune(now time.Time) {
	for id, known := range c {
		if now.Sub(known.checkedAt) > progressRetention {
			delete(c, id)
		}
	}
}

// stuckReason returns the reason why a replica can't get in sync on its node, or "" if it still
// may. A node with a stuck replica is avoided for a while.
//
// fresh is true for a replica that a procedure is creating. The procedure can try another node
// soon. Any other replica gets as much time as a silent node. Its node may need minutes to open all
// replicas, or an operator may have to free disk space.
func (d *Loop) stuckReason(obs *observation, region *storagepb.RegionRecord, r *storagepb.ReplicaRecord, fresh bool) string {
	id, node := metasrv.ReplicaID(r.ReplicaId), metasrv.NodeID(r.NodeId)
	leader := observed.Replica(region, region.LeaderReplicaId)
	if r.InSync || !obs.Node(node).Live || leader == nil || !obs.Serves(region, leader) {
		delete(d.catchUps, id) // the replica is in sync, or can't copy rows now
		return ""
	}
	report, reported := d.Tracker.Region(node, metasrv.RegionID(region.RegionId), id)
	idle := d.catchUps.stalledFor(id, report, reported, obs.Now)
	refusal := d.Tracker.SettledRefusal(node, metasrv.RegionID(region.RegionId), id)
	limit := d.repairAfter()
	if limit == 0 {
		limit = defaultStallTimeout
	}
	if fresh && !reported {
		limit = d.Tracker.InstructionTimeout(node, createTimeoutFactor*d.Tracker.Config().DownAfter, obs.Now)
	}
	if idle < limit && (!fresh || refusal == "") {
		return ""
	}
	why := fmt.Sprintf("node %d doesn't have replica %d", node, id)
	if reported {
		why = fmt.Sprintf("replica %d on node %d doesn't catch up", id, node)
	}
	if refusal != "" {
		why += ": " + refusal
	}
	if fresh || reported || refusal != "" {
		d.Avoid(node, why, obs.Now)
		if fresh {
			d.Tracker.NoteFailedCreation(node, obs.Now)
		}
	} // otherwise its files were deleted, and the node can create them again
	return why
}
