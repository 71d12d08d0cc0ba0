package heartbeat

import (
	"bytes"
	"slices"
	"time"

	"github.com/metasrv/metasrv"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// difference describes how a node's reported replicas of one table deviate from the replicated
// state.
type difference struct {
	// payload holds the encoded instructions that bring the node in line with the replicated state.
	payload [][]byte
	// refused lists the replicas that are reported as region leaders, but get no lease.
	refused []*metasrvpb.ReplicaRef
	// absent lists the replicas that the node lacks, or that don't lead as instructed.
	absent []absence
	// demoting lists the regions that the node leads and is handing over.
	demoting []metasrv.RegionID
	// kept is true if the node has unknown replicas that are not dropped, because they may be newer
	// than the restored backup.
	kept bool
}

// absence is a missing or non-leading replica, with the times at which it was noticed.
type absence struct {
	Absence
	// since is when the node's current process first reported without the replica, or zero. first
	// is like since, but is not reset when the node restarts.
	since, first time.Time
	// leaseEnd is the expiry of the last lease granted before the replica went missing. Later
	// leases don't cover the replica, because a lease covers only reported region leaders.
	leaseEnd time.Time
}

// noteLease sets leaseEnd on all of d's absent replicas. d may be nil.
func (d *difference) noteLease(end time.Time) {
	if d == nil {
		return
	}
	for i := range d.absent {
		d.absent[i].leaseEnd = end
	}
}

// inheritTimes carries over the timestamps of replicas that were already absent in the previous
// comparison.
func (d *difference) inheritTimes(was *difference) {
	if d == nil || was == nil {
		return
	}
	known := make(map[Absence]absence, len(was.absent))
	for _, before := range was.absent {
		known[before.Absence] = before
	}
	for i := range d.absent {
		before, is := known[d.absent[i].Absence]
		if !is {
			continue
		}
		d.absent[i].first = before.first
		if !before.since.IsZero() {
			d.absent[i].since, d.absent[i].leaseEnd = before.since, before.leaseEnd
		}
	}
}

func (d *difference) equal(o *difference) bool {
	if d == nil || o == nil {
		return d == o
	}
	return slices.EqualFunc(d.payload, o.payload, bytes.Equal) &&
		slices.EqualFunc(d.refused, o.refused, func(a, b *metasrvpb.ReplicaRef) bool {
			return a.RegionId == b.RegionId && a.ReplicaId == b.ReplicaId
		})
}

// recordComparison stores the result of comparing one table, and appends new instructions and
// finished drops to out. ns.mu is held.
func (ns *nodeState) recordComparison(table metasrv.TableID, replicas reports, a *Agreement, arrived time.Time, out *decision) {
	was, now := ns.differences[table], differenceOf(replicas, a, arrived)
	now.noteLease(ns.grants.end())
	now.inheritTimes(was)
	ns.notePromotions(was, replicas, a.Standings, arrived)
	if !was.equal(now) {
		out.changed = true
		out.newInstructions = append(out.newInstructions, addedInstructions(was, now)...)
	}
	if now == nil {
		delete(ns.differences, table)
		ns.forgetRefusals(table)
	} else {
		if ns.differences == nil {
			ns.differences = make(map[metasrv.TableID]*difference)
		}
		ns.differences[table] = now
	}
	out.gone = append(out.gone, a.Gone...)
	if len(a.Gone) > 0 || a.Waits {
		// Recheck the table on each heartbeat until the drops are committed and a.Waits is false.
		ns.recheck = append(ns.recheck, table)
	}
}

// differenceOf converts a to a difference, or returns nil if the table matches the replicated
// state. It also sets the agreed flag on the reports of matching leaders.
//
// A region leader with an outdated configuration keeps its lease if the same process matched
// earlier in this epoch. This is safe because the in-sync set grows only at that process's request,
// so it already waits for every in-sync replica. A restarted process may not know about earlier
// requests, so it gets no lease until it reports the current configuration.
func differenceOf(replicas reports, a *Agreement, arrived time.Time) *difference {
	d := &difference{demoting: a.Demoting, kept: a.Kept}
	for i, standing := range a.Standings {
		switch {
		case standing == Leading:
			replicas[i].agreed = true
		case standing == Outdated && !replicas[i].agreed:
			d.refused = append(d.refused, refOf(replicas[i]))
			d.absent = append(d.absent, absence{
				Absence: Absence{Region: replicas[i].Region, Replica: replicas[i].Replica, Unled: replicas[i].LeaderEpoch}, since: arrived, first: arrived,
			})
		case standing == Refused:
			d.refused = append(d.refused, refOf(replicas[i]))
		}
	}
	for _, instruction := range a.Instructions {
		d.payload = append(d.payload, state.Encode(instruction))
	}
	for _, absent := range a.Absent {
		d.absent = append(d.absent, absence{Absence: absent, since: arrived, first: arrived})
	}
	if len(d.payload) == 0 && len(d.refused) == 0 && len(d.absent) == 0 && len(d.demoting) == 0 && !d.kept {
		return nil
	}
	return d
}

// addedInstructions returns the instructions that the previous difference didn't have.
func addedInstructions(was, now *difference) [][]byte {
	if now == nil {
		return nil
	}
	var added [][]byte
	for _, payload := range now.payload {
		if was == nil || !slices.ContainsFunc(was.payload, func(p []byte) bool { return bytes.Equal(p, payload) }) {
			added = append(added, payload)
		}
	}
	return added
}
