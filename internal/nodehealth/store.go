package nodehealth

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/metasrv/metasrv"
)

const (
	// quickProbeTime is less than the time of a probe that has needed a second attempt.
	quickProbeTime = 500 * time.Millisecond
	// firstProbeTime is how long a new process needs to report that its first probe fails.
	firstProbeTime = 10 * time.Second
	// storeErrorMemory is how long a node counts as affected after its last error.
	storeErrorMemory = time.Minute
	// storeClearTime is how long a store counts as failing after the last error of any node.
	storeClearTime = 20 * time.Second
)

// StoreFault is a fault of a shared store that its datanodes report.
type StoreFault struct {
	Store metasrv.StoreID
	// Nodes has the affected datanodes, sorted. The store has Total running datanodes.
	Nodes []metasrv.NodeID
	Total int
	// Evidence is the error that the first of Nodes has reported.
	Evidence string
}

func (f *StoreFault) add(node metasrv.NodeID, evidence string) {
	if evidence != "" {
		f.Nodes = append(f.Nodes, node)
		f.Evidence = cmp.Or(f.Evidence, evidence)
	}
}

// storeHistory is what one process has reported about its shared store.
type storeHistory struct {
	firstReportAt time.Time
	// failingSince is the first of the uninterrupted reports with an error, or zero.
	failingSince time.Time
	lastError    string
	lastErrorAt  time.Time
}

// after returns the history that includes the report of n.
func (h storeHistory) after(n Node) storeHistory {
	h.firstReportAt = cmp.Or(h.firstReportAt, n.ReportedAt)
	if n.Report.GetSharedStoreError() == "" {
		h.failingSince = time.Time{}
		return h
	}
	h.failingSince = cmp.Or(h.failingSince, n.ReportedAt)
	h.lastError = n.Report.GetSharedStoreError()
	h.lastErrorAt = n.ReportedAt
	return h
}

// storeTally sums up the reports of the running datanodes of one store.
type storeTally struct {
	failing, upkeep, unsafe StoreFault
	lastErrorAt             time.Time
	// witnesses counts the nodes that have had no recent error, and have no other symptom. quick
	// counts the witnesses whose recent probes have all succeeded at the first attempt.
	witnesses, quick int
	// voters counts the witnesses and the affected nodes.
	voters int
}

// tallyStores needs the symptoms of v.
func (v *Verdict) tallyStores(r Reports) map[metasrv.StoreID]*storeTally {
	var ids []metasrv.NodeID
	for id, n := range r.Nodes {
		if n.SharedStore != 0 && r.isCurrent(n) {
			ids = append(ids, id)
		}
	}
	slices.Sort(ids)
	stores := map[metasrv.StoreID]*storeTally{}
	for _, id := range ids {
		n := r.Nodes[id]
		if stores[n.SharedStore] == nil {
			stores[n.SharedStore] = &storeTally{}
		}
		stores[n.SharedStore].add(id, n, v.symptoms[Party{Node: id}].Cause, r.Now)
	}
	return stores
}

func (t *storeTally) add(id metasrv.NodeID, n Node, symptom Cause, now time.Time) {
	for _, f := range []*StoreFault{&t.failing, &t.upkeep, &t.unsafe} {
		f.Store = n.SharedStore
		f.Total++
	}
	t.unsafe.add(id, n.Report.GetSharedStoreUnsafe())
	probeUs := n.Report.GetSharedStoreProbeUs()
	isQuick := probeUs > 0 && probeUs < uint64(quickProbeTime.Microseconds()) && n.store.failingSince.IsZero()
	if !isQuick && now.Sub(n.store.lastErrorAt) < storeErrorMemory {
		t.failing.add(id, n.store.lastError)
		t.voters++
		if n.store.lastErrorAt.After(t.lastErrorAt) {
			t.lastErrorAt = n.store.lastErrorAt
		}
		return
	}
	t.upkeep.add(id, n.Report.GetSharedStoreUpkeepError())
	if (symptom == 0 || symptom == Flapping) && now.Sub(n.store.firstReportAt) >= firstProbeTime {
		t.voters++
		t.witnesses++
		if isQuick {
			t.quick++
		}
	}
}

// blames reports whether a node is at fault whose probes have failed without a break for the given
// time. On a store that fails most requests, some probes succeed by chance. So the weaker the
// evidence that the store works, the longer the node must fail. t may be nil.
func (t *storeTally) blames(failedFor time.Duration) bool {
	if t == nil || t.witnesses == 0 {
		return false
	}
	others := t.voters - 1
	switch {
	case 2*t.quick > others:
		return failedFor >= 8*time.Second // each witness has probed twice meanwhile
	case 2*t.witnesses > others && t.witnesses > 1:
		return failedFor >= 15*time.Second
	case 2*t.witnesses > others, t.quick > 0:
		return failedFor >= 30*time.Second
	}
	return failedFor >= time.Minute
}

// isStoreSuspect reports whether the node of f is at fault, and not its store. A suspect stays one
// while its error lasts and the store has a witness.
func (r Reports) isStoreSuspect(f Finding, stores map[metasrv.StoreID]*storeTally) bool {
	n := r.Nodes[f.Node]
	if !f.lastSeen.Equal(r.Now) || n.store.failingSince.IsZero() {
		return false
	}
	t := stores[n.SharedStore]
	return t.blames(n.ReportedAt.Sub(n.store.failingSince)) || f.Suspect && t.blames(time.Minute)
}

// listStoreFaults needs the suspects of v. A store fails if most of its nodes have had errors, and
// none of them is blamed.
func (v *Verdict) listStoreFaults(stores map[metasrv.StoreID]*storeTally, now time.Time) {
	isBlamed := func(id metasrv.NodeID) bool {
		party := Party{Node: id}
		return v.symptoms[party].Cause == StoreUnreachable && v.symptoms[party].Suspect
	}
	for _, id := range slices.Sorted(maps.Keys(stores)) {
		t := stores[id]
		if 2*len(t.failing.Nodes) > t.failing.Total && now.Sub(t.lastErrorAt) < storeClearTime && !slices.ContainsFunc(t.failing.Nodes, isBlamed) {
			v.FailingStores = append(v.FailingStores, t.failing)
		}
		if len(t.upkeep.Nodes) > 0 {
			v.FailingUpkeep = append(v.FailingUpkeep, t.upkeep)
		}
		if len(t.unsafe.Nodes) > 0 {
			v.UnsafeStores = append(v.UnsafeStores, t.unsafe)
		}
	}
}
