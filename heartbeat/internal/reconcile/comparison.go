package reconcile

import (
	"bytes"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/heartbeat/internal/failures"
	"github.com/metasrv/metasrv/heartbeat/internal/groups"
	"github.com/metasrv/metasrv/heartbeat/internal/leases"
	"github.com/metasrv/metasrv/heartbeat/internal/reports"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// Node tracks how a node's reported replicas differ from the replicated state. The
// node's mutex guards it.
//
// Only dirty tables are compared. A table becomes dirty when the node's report of it changes, or
// when its stored record changes.
type Node struct {
	reported *reports.Node
	leases   *leases.Node
	failures *failures.Node
	group    *groups.Node

	// ListedAt is the arrival time of the node's first complete replica list. It is zero until that
	// list has been compared.
	ListedAt time.Time
	// compareAll is true if all of the node's tables must be compared, not only the dirty ones. If
	// expected is not nil, a digest comparison is tried first.
	compareAll bool
	expected   *ExpectedDigest
	// assignedTables lists the tables that have replicas assigned to this node. It is set only
	// while compareAll is true.
	assignedTables []tableDigest
	// digestOnly is true if the node has sent the expected digest, but no list of replicas yet.
	digestOnly bool
	// dirty is the set of tables whose reports must be compared with the replicated state again.
	dirty map[metasrv.TableID]struct{}
	// recheck lists the tables to compare again on the next heartbeat, even if they don't change.
	recheck []metasrv.TableID
	// differences maps each table to the mismatch that its last comparison found.
	differences map[metasrv.TableID]*tableDiff
	// watermarks holds each replica's log position from before the node restarted, to detect a
	// rolled-back disk.
	watermarks ReplicaWatermarks
	// lastPromotion is when the node last completed a promotion to region leader.
	lastPromotion time.Time
	// SchemaFailure is the first replica that can't store a schema.
	SchemaFailure SchemaFailure
	// heldDrops has the drops that need evidence.
	heldDrops map[metasrv.TableID]*HeldDrops
	disk      diskHistory
}

// NewNode returns the comparison state for the other parts of a node's state.
func NewNode(r *reports.Node, l *leases.Node, f *failures.Node, g *groups.Node) Node {
	return Node{reported: r, leases: l, failures: f, group: g}
}

// BeginProcess prepares for a new process of the node. It must be called before the reports of the
// previous process are discarded.
func (c *Node) BeginProcess() {
	for _, r := range c.reported.Replicas {
		c.AddDirtyTables(r.Region.Table())
	}
	for _, r := range c.reported.Unlisted {
		c.AddDirtyTables(r.Region.Table())
	}
	c.resetAbsenceTimers() // give the new process time to open its replicas
	c.watermarks = c.ReachedWatermarks()
	c.heldDrops, c.ListedAt = nil, time.Time{}
	c.compareAll, c.digestOnly = true, false
}

// MaxCompareTime is the time slice for comparing one node's tables. The comparison then yields its
// worker slot, so that other nodes don't starve.
const MaxCompareTime = 10 * time.Millisecond

// CompareTables compares the node's dirty tables with the replicated state, for at most
// MaxCompareTime. The remaining tables stay dirty.
func (c *Node) CompareTables(rules Rules, view state.View, reporter Reporter, arrived time.Time, out *Result) error {
	if c.compareAll {
		c.markOtherSchemasDirty()
		for table := range c.heldDrops { // the node may report no replica of them any more
			c.AddDirtyTables(table)
		}
		for i := range c.reported.Replicas { // a digest doesn't show these
			if reporter.IsOpening(&c.reported.Replicas[i]) {
				c.AddDirtyTables(c.reported.Replicas[i].Region.Table())
			}
		}
		if !c.compareByDigest(reporter, out) {
			c.MarkAllTablesDirty()
		}
		c.compareAll, c.expected, c.assignedTables = false, nil, nil
	}
	began := time.Now()
	for table := range c.dirty {
		if out.Unfinished = time.Since(began) >= MaxCompareTime; out.Unfinished {
			return nil
		}
		replicas := c.reported.Replicas.ForTable(table)
		agreement, err := rules.Agree(view, reporter, table, replicas)
		if err == nil && len(c.watermarks) > 0 {
			err = c.detectLogRollbacks(rules, view, table, replicas, &agreement)
		}
		if err != nil {
			return err
		}
		c.recordComparison(table, replicas, &agreement, arrived, out)
		delete(c.dirty, table)
	}
	c.dirty = nil // free the memory, because maps never shrink
	c.updateSchemaFailure(arrived)
	c.markRecheckTablesDirty()
	out.NewInstructions = out.NewInstructions[:min(len(out.NewInstructions), MaxInstructions)]
	return nil
}

// MaxInstructions is the maximum number of instructions per heartbeat response. The rest are sent
// in later responses.
const MaxInstructions = 1024

// Result holds the lease and the instructions to send in a heartbeat response.
type Result struct {
	// Granted is true if the node gets a lease, and Lease is its duration. It covers all regions
	// that the node reports leading, except those in Ungranted.
	Granted   bool
	Lease     time.Duration
	Ungranted []*metasrvpb.ReplicaRef
	// DigestOnly is true if the lease is based on the digest alone, because the node has not listed
	// its replicas yet. WantsFullReport asks the node for that list.
	DigestOnly, WantsFullReport bool
	// Instructions holds the encoded pending instructions, up to MaxInstructions. NewInstructions
	// holds only the instructions that are new since the previous comparison.
	Instructions, NewInstructions [][]byte
	// Changed is true if this response differs from the previous one.
	Changed bool
	// DroppedReplicas lists the replicas that the node has finished dropping. Their removal must
	// still be committed through raft.
	DroppedReplicas []*storagepb.DroppedReplica
	// Unfinished is true if the time slice expired before all tables were compared.
	Unfinished bool
}

// PendingInstructions returns the node's outstanding instructions. If there are more than
// MaxInstructions, it returns a random subset.
func (c *Node) PendingInstructions() [][]byte {
	var payload [][]byte
	for _, d := range c.differences {
		first := 0
		if len(d.instructions) > MaxInstructions { // a request may wait for any of them
			first = rand.IntN(len(d.instructions))
		}
		payload = append(payload, d.instructions[first:]...)
		payload = append(payload, d.instructions[:first]...)
		if len(payload) >= MaxInstructions {
			payload = payload[:MaxInstructions]
			break
		}
	}
	slices.SortFunc(payload, bytes.Compare)
	return payload
}

// HasReplica reports whether the current process has confirmed a replica, and its log has not
// shrunk.
func (c *Node) HasReplica(region metasrv.RegionID, replica metasrv.ReplicaID) bool {
	if c.digestOnly && len(c.reported.Replicas) == 0 {
		_, changed := c.dirty[region.Table()]
		return !changed
	}
	_, reported := c.reported.Replicas.Search(region, replica)
	_, mayBeRolledBack := c.watermarks[replica]
	return reported && !mayBeRolledBack
}

// RecordListed records that a complete list of replicas has been compared.
func (c *Node) RecordListed(arrived time.Time) {
	if c.ListedAt.IsZero() {
		c.ListedAt = arrived
		c.StoreWatermarksSoon()
	}
}
