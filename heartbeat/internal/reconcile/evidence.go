package reconcile

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/heartbeat/internal/reports"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// ReportLookup returns the current report of a replica, and whether there is one.
type ReportLookup func(metasrv.NodeID, metasrv.RegionID, metasrv.ReplicaID) (reports.RegionReport, bool)

// EvidenceRules are Rules under which a replaced replica is dropped only while datanodes report its
// rows elsewhere (rule 30). The state can't prove that, because disks may have been rolled back.
type EvidenceRules interface {
	// NeedsEvidence reports whether the rows of a table are still wanted.
	NeedsEvidence(v state.View, table metasrv.TableID) bool
	// MissingEvidence gets at least one replaced replica, all of the same table. For each, it
	// returns a region that should have its rows but is not reported with them, or 0.
	MissingEvidence(v state.View, replaced []reports.RegionReport, reported ReportLookup) ([]metasrv.RegionID, error)
}

// ForkRules are EvidenceRules whose drops name the forks of their regions.
type ForkRules interface {
	// NewestForkEpoch returns the leader_epoch of the newest fork of a region, or 0.
	NewestForkEpoch(v state.View, region metasrv.RegionID) uint64
}

// forkEpochs returns the NewestForkEpoch for each replica, or nil if rules lack that method.
func forkEpochs(v state.View, rules EvidenceRules, replicas []reports.RegionReport) (epochs []uint64) {
	if rules, ok := rules.(ForkRules); ok {
		for _, r := range replicas {
			epochs = append(epochs, rules.NewestForkEpoch(v, r.Region))
		}
	}
	return epochs
}

// LastCopy describes a replaced replica that is kept. Region is 0 for none.
type LastCopy struct {
	Region metasrv.RegionID
	// Successor is a region that should have its rows. It is Region itself after a move.
	Successor metasrv.RegionID
	// Since is when the drop began to wait.
	Since time.Time
	// Report is the report of the replica.
	Report reports.RegionReport
}

// HeldDrops are the drops of one table on one node that need evidence. The slices are immutable.
type HeldDrops struct {
	Replicas     []reports.RegionReport
	instructions [][]byte
	// forkEpochs has each replica's NewestForkEpoch in the state that produced the instructions.
	forkEpochs []uint64
	// lastCopy is the result of the check at checkedAt.
	lastCopy  LastCopy
	checkedAt time.Time
	// isNew is true until these drops are checked.
	isNew bool
}

// A kept replica is checked again after a tenth of the time that it has waited, and at least every
// five seconds.
const (
	evidenceBackoffDivisor = 10
	maxEvidenceBackoff     = 5 * time.Second
)

func (h *HeldDrops) isDue(now time.Time) bool {
	backoff := min(now.Sub(h.lastCopy.Since)/evidenceBackoffDivisor, maxEvidenceBackoff)
	return h.isNew || h.lastCopy.Region == 0 || now.Sub(h.checkedAt) >= backoff
}

// LacksForks reports whether v has a fork that was recorded after the drops were built. Such a
// drop is stale: the datanode would delete the entries after the fork without saving them.
func (h *HeldDrops) LacksForks(v state.View, rules EvidenceRules) bool {
	return !slices.Equal(h.forkEpochs, forkEpochs(v, rules, h.Replicas))
}

// holdDrops moves the drops among instructions to c.heldDrops, and returns the other
// instructions.
func (c *Node) holdDrops(table metasrv.TableID, replicas reports.List, instructions []*metasrvpb.Instruction) []*metasrvpb.Instruction {
	held := &HeldDrops{isNew: true}
	if before := c.heldDrops[table]; before != nil {
		held.lastCopy, held.checkedAt = before.lastCopy, before.checkedAt
	}
	for _, i := range instructions {
		drop := i.GetDropRegion()
		if at, found := replicas.Search(metasrv.RegionID(drop.GetRegionId()), metasrv.ReplicaID(drop.GetReplicaId())); found {
			held.Replicas = append(held.Replicas, c.unsavedPart(replicas[at], drop))
			held.instructions = append(held.instructions, state.Encode(i))
		}
	}
	if c.heldDrops == nil {
		c.heldDrops = map[metasrv.TableID]*HeldDrops{}
	}
	c.heldDrops[table] = held
	return slices.DeleteFunc(instructions, func(i *metasrvpb.Instruction) bool {
		replaces := metasrv.RegionID(i.GetAddLearner().GetConfig().GetRegionId()) // it would delete a damaged replica
		return isDrop(i) || len(reports.List(held.Replicas).ForRegion(replaces)) > 0
	})
}

// unsavedPart returns r without the entries that the node saves before it executes drop. They need
// no evidence.
func (c *Node) unsavedPart(r reports.RegionReport, drop *metasrvpb.DropRegion) reports.RegionReport {
	if _, unreadable := c.reported.Unlisted.Search(r.Region, r.Replica); unreadable || !c.reported.Load.Stat.GetSavesRollbacks() {
		return r
	}
	for _, fork := range drop.GetForks() {
		if fork.LogEpoch <= r.LogEpoch && r.LogEpoch < fork.LeaderEpoch {
			r.LogSequence = min(r.LogSequence, fork.LogSequence)
		}
	}
	return r
}

func isDrop(i *metasrvpb.Instruction) bool { return i.GetDropRegion() != nil }

// Release records the result of MissingEvidence. The node's mutex is held.
func (h *HeldDrops) Release(missing []metasrv.RegionID, now time.Time, out *Result) {
	since, isNew := cmp.Or(h.lastCopy.Since, now), h.isNew
	h.lastCopy, h.checkedAt, h.isNew = LastCopy{}, now, false
	for i, successor := range missing {
		if successor != 0 {
			h.lastCopy = LastCopy{Region: h.Replicas[i].Region, Successor: successor, Since: since, Report: h.Replicas[i]}
		} else if len(out.Instructions) < MaxInstructions {
			if out.Instructions = append(out.Instructions, h.instructions[i]); isNew {
				out.NewInstructions, out.Changed = append(out.NewInstructions, h.instructions[i]), true
			}
		}
	}
}

// DueDrops returns the held drops whose evidence should be checked now.
func (c *Node) DueDrops(now time.Time) map[metasrv.TableID]*HeldDrops {
	due := maps.Clone(c.heldDrops)
	maps.DeleteFunc(due, func(_ metasrv.TableID, h *HeldDrops) bool { return !h.isDue(now) })
	return due
}

// OldestLastCopy returns the replaced replica that has lacked evidence the longest, and for at
// least minWait.
func (c *Node) OldestLastCopy(v state.View, rules EvidenceRules, minWait time.Duration) (oldest LastCopy) {
	for table, held := range c.heldDrops {
		kept := held.lastCopy
		older := oldest.Region == 0 || cmp.Or(kept.Since.Compare(oldest.Since), cmp.Compare(kept.Region, oldest.Region)) < 0
		// A node that ends right after a move may have missed the evidence by one heartbeat.
		lasts := held.checkedAt.Sub(kept.Since) >= minWait
		if kept.Region != 0 && older && lasts && rules.NeedsEvidence(v, table) {
			oldest = kept
		}
	}
	return oldest
}
