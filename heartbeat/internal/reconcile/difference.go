package reconcile

import (
	"bytes"
	"slices"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/heartbeat/internal/reports"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// tableDiff describes how a node's reported replicas of one table deviate from the replicated
// state.
type tableDiff struct {
	// instructions holds the encoded instructions that bring the node in line with the replicated
	// state.
	instructions [][]byte
	// deniedLeaders lists the replicas that are reported as region leaders, but get no lease.
	deniedLeaders []*metasrvpb.ReplicaRef
	// absent lists the replicas that the node lacks, or that don't lead as instructed.
	absent []absentReplica
	// demoting lists the regions that the node leads and is handing over.
	demoting []metasrv.RegionID
	// hasOrphans is true if the node reports replicas that the state doesn't list after a restore.
	// They are not dropped, because they may have been created after the backup.
	hasOrphans bool
	schema     schemaDiff
}

// absentReplica is a missing or non-leading replica, with the times at which it was noticed.
type absentReplica struct {
	Absence
	// since is when the replica was first missing from a report of the node's current process, or
	// zero. firstNoticed is the same timestamp, except that it survives node restarts.
	since, firstNoticed time.Time
	// leaseEnd is the expiry of the last lease granted before the replica went missing. Later
	// leases don't cover the replica, because a lease covers only reported region leaders.
	leaseEnd time.Time
}

// setLeaseEnd sets leaseEnd on all of d's absent replicas. d may be nil.
func (d *tableDiff) setLeaseEnd(end time.Time) {
	if d == nil {
		return
	}
	for i := range d.absent {
		d.absent[i].leaseEnd = end
	}
}

// inheritAbsenceTimes carries over the timestamps of replicas that were already absent in the
// previous comparison.
func (d *tableDiff) inheritAbsenceTimes(prev *tableDiff) {
	if d == nil || prev == nil {
		return
	}
	d.schema.inherit(prev.schema)
	known := make(map[Absence]absentReplica, len(prev.absent))
	for _, before := range prev.absent {
		known[before.Absence] = before
	}
	for i := range d.absent {
		before, is := known[d.absent[i].Absence]
		if !is {
			continue
		}
		d.absent[i].firstNoticed = before.firstNoticed
		if !before.since.IsZero() {
			d.absent[i].since, d.absent[i].leaseEnd = before.since, before.leaseEnd
		}
	}
}

func (d *tableDiff) equal(o *tableDiff) bool {
	if d == nil || o == nil {
		return d == o
	}
	return slices.EqualFunc(d.instructions, o.instructions, bytes.Equal) &&
		slices.EqualFunc(d.deniedLeaders, o.deniedLeaders, func(a, b *metasrvpb.ReplicaRef) bool {
			return a.RegionId == b.RegionId && a.ReplicaId == b.ReplicaId
		})
}

// recordComparison stores the result of comparing one table, and appends new instructions and
// finished drops to out.
func (c *Node) recordComparison(table metasrv.TableID, replicas reports.List, a *ComparisonResult, arrived time.Time, out *Result) {
	prev, now := c.differences[table], newTableDiff(replicas, a, arrived)
	now.setLeaseEnd(c.leases.Expiry())
	now.inheritAbsenceTimes(prev)
	c.recordPromotions(prev, replicas, a.Standings, arrived)
	if !prev.equal(now) {
		out.Changed = true
		out.NewInstructions = append(out.NewInstructions, addedInstructions(prev, now)...)
	}
	if now == nil {
		delete(c.differences, table)
		c.failures.ClearInstructionFailures(table)
	} else {
		if c.differences == nil {
			c.differences = make(map[metasrv.TableID]*tableDiff)
		}
		c.differences[table] = now
	}
	out.DroppedReplicas = append(out.DroppedReplicas, a.Gone...)
	if len(a.Gone) > 0 || a.Waits {
		// Recheck the table on each heartbeat while it has uncommitted drops, or while the rules
		// ask for polling (a.Waits).
		c.recheck = append(c.recheck, table)
	}
}

// newTableDiff converts the comparison result a to a tableDiff, or returns nil if the table matches
// the replicated state. It also marks the reports of matching leaders.
//
// A region leader may hold a lease only if it knows every in-sync replica. The in-sync set grows
// only at the leader's own request. So a process that has matched once in this epoch keeps its
// lease, even with an outdated configuration. A restarted process may not know about earlier
// requests, so it must match again.
func newTableDiff(replicas reports.List, a *ComparisonResult, arrived time.Time) *tableDiff {
	d := &tableDiff{demoting: a.Demoting, hasOrphans: a.Kept, schema: newSchemaDiff(replicas, a, arrived)}
	for i, standing := range a.Standings {
		switch {
		case standing == Leading:
			replicas.MarkMatched(i)
		case standing == Outdated && !replicas.HasMatched(i):
			d.deniedLeaders = append(d.deniedLeaders, ReplicaRef(replicas[i]))
			d.absent = append(d.absent, absentReplica{
				Region: replicas[i].Region, Replica: replicas[i].Replica, Unled: replicas[i].LeaderEpoch, since: arrived, firstNoticed: arrived,
			})
		case standing == Refused:
			d.deniedLeaders = append(d.deniedLeaders, ReplicaRef(replicas[i]))
		}
	}
	for _, instruction := range a.Instructions {
		d.instructions = append(d.instructions, state.Encode(instruction))
	}
	for _, absent := range a.Absent {
		d.absent = append(d.absent, absentReplica{Absence: absent, since: arrived, firstNoticed: arrived})
	}
	if len(d.instructions) == 0 && len(d.deniedLeaders) == 0 && len(d.absent) == 0 && len(d.demoting) == 0 && !d.hasOrphans && !d.schema.ahead {
		return nil
	}
	return d
}

// addedInstructions returns the instructions of the current diff that are not in prev.
func addedInstructions(prev, now *tableDiff) [][]byte {
	if now == nil {
		return nil
	}
	if prev == nil {
		return now.instructions
	}
	known := slices.SortedFunc(slices.Values(prev.instructions), bytes.Compare)
	var added [][]byte
	for _, payload := range now.instructions {
		if _, found := slices.BinarySearchFunc(known, payload, bytes.Compare); !found {
			added = append(added, payload)
		}
	}
	return added
}

// resetAbsenceTimers clears the missing-since time of each absent replica, so that its timeout
// restarts at the next comparison.
func (c *Node) resetAbsenceTimers() {
	for _, d := range c.differences {
		for i := range d.absent {
			d.absent[i].since = time.Time{}
		}
	}
}

// LeasedUntil returns the expiry of the node's last lease that may cover region. Leases granted
// after the replica went missing or was found rolled back don't cover it, so its failover needn't
// wait for them.
func (c *Node) LeasedUntil(region metasrv.RegionID) time.Time {
	end := c.leases.Expiry()
	if d := c.differences[region.Table()]; d != nil {
		unreported := len(c.reported.Replicas.ForRegion(region)) == 0
		for _, a := range d.absent {
			if a.Region == region && (unreported || a.SetBack) && a.Unled == 0 && !a.Opening && !a.since.IsZero() && a.leaseEnd.Before(end) {
				return a.leaseEnd
			}
		}
	}
	return end
}

// TablesWithOrphans returns the tables for which the node reports orphans: replicas that the
// restored state doesn't list, but that must not be dropped.
func (c *Node) TablesWithOrphans() (tables []metasrv.TableID) {
	for table, d := range c.differences {
		if d.hasOrphans {
			tables = append(tables, table)
		}
	}
	return tables
}

// ReplicaRef returns the ids of a reported replica.
func ReplicaRef(r reports.RegionReport) *metasrvpb.ReplicaRef {
	return &metasrvpb.ReplicaRef{RegionId: uint64(r.Region), ReplicaId: uint64(r.Replica)}
}

// DeniedLeaders returns the reported leaders that don't match the replicated state.
func (c *Node) DeniedLeaders() []*metasrvpb.ReplicaRef {
	var ungranted []*metasrvpb.ReplicaRef
	for _, d := range c.differences {
		ungranted = append(ungranted, d.deniedLeaders...)
	}
	return ungranted
}
