package nodehealth

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/metasrv/metasrv"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

const (
	diskHangTime, replicaHangTime = 3 * time.Second, 4 * time.Second
	minSlowSync, minSlowWrite     = 100 * time.Millisecond, 500 * time.Millisecond
	// minSlowSyncInCopy replaces minSlowSync while a copy loads the disk.
	minSlowSyncInCopy = 500 * time.Millisecond
	// slowFactor is how much slower than its peers a slow party is.
	slowFactor = 10
	// lightWriteLoad is the load that slows no working disk down, in capacity units per second.
	lightWriteLoad = 1000
)

// storageSymptoms returns the disks and replicas that fail, hang, are slow or wait for a query. It
// omits the replicas whose delays their disk explains.
func (r Reports) storageSymptoms() (found []Finding) {
	peers := sync.OnceValue(r.storagePeers)
	for id, n := range r.Nodes {
		if !r.isCurrent(n) {
			continue
		}
		add := func(f *metasrvpb.StorageFault, cause Cause, format string, args ...any) {
			party := Party{id, metasrv.RegionID(f.GetRegionId()), metasrv.ReplicaID(f.GetReplicaId())}
			found = append(found, Finding{Party: party, Cause: cause, Evidence: fmt.Sprintf(format, args...)})
		}
		if failure := n.Report.GetSharedStoreError(); failure != "" && n.SharedStore != 0 {
			add(nil, StoreUnreachable, "%s", failure)
		}
		if own := n.discount(n.usualSyncTime()); own >= minSlowSyncInCopy || own >= minSlowSync && !n.Report.GetCopying() {
			if usual := peers().medianSyncTime(n); usual > 0 && own >= slowFactor*usual {
				add(nil, StorageSlow, "a test write takes %s, and %s on other nodes", round(n.usualSyncTime()), round(usual))
			}
		}
		syncTime := n.syncTime()
		if n.discount(syncTime) >= diskHangTime {
			add(nil, StorageHangs, "a test write has waited for %s", round(syncTime))
		}
		for _, f := range n.Report.GetStorageFaults() {
			took, hangs := millis(f.GetDurationMs()), f.GetKind() == metasrvpb.StorageFault_KIND_HANGS
			switch delay := n.discount(took); {
			case f.GetKind() == metasrvpb.StorageFault_KIND_FAILS:
				add(f, StorageFails, "%s", f.GetError())
			case f.GetReplicaId() == 0:
			case f.GetKind() == metasrvpb.StorageFault_KIND_ABANDONED_QUERY:
				add(f, AbandonedQuery, "%s that has run for %s, although its caller has gone", cmp.Or(f.GetError(), "a query"), took.Round(time.Second))
			case f.GetKind() == metasrvpb.StorageFault_KIND_SLOW_QUERY:
				add(f, SlowQuery, "%s that has run for %s, and whose caller still waits", cmp.Or(f.GetError(), "a query"), took.Round(time.Second))
			case took < slowFactor*syncTime: // the disk explains it
			case hangs && delay >= replicaHangTime:
				add(f, StorageHangs, "a call has waited for %s", round(took))
			case f.GetKind() == metasrvpb.StorageFault_KIND_SLOW && delay >= minSlowWrite && peers().isSlowest(f.GetRegionId(), delay):
				add(f, StorageSlow, "each write takes %s, much longer than on the other replicas", round(took))
			}
		}
	}
	return found
}

func (n Node) usualSyncTime() time.Duration {
	return time.Duration(min(n.Report.GetSyncTimeUs(), math.MaxUint32)) * time.Microsecond
}

// syncTime returns the usual time of the node's test writes, or the time of one that hangs.
func (n Node) syncTime() time.Duration {
	took := n.usualSyncTime()
	for _, f := range n.Report.GetStorageFaults() {
		if f.GetKind() == metasrvpb.StorageFault_KIND_HANGS && f.GetReplicaId() == 0 {
			took = max(took, millis(f.GetDurationMs()))
		}
	}
	return took
}

// storagePeers has the storage times of all running nodes.
type storagePeers struct {
	// byLoad has the nodes that make test writes, the highest write load first.
	byLoad []Node
	// slowWrites has the times of the slow replicas by region. It is nil if a report may omit some.
	slowWrites map[uint64][]time.Duration
}

func (r Reports) storagePeers() storagePeers {
	p, complete := storagePeers{slowWrites: map[uint64][]time.Duration{}}, true
	for _, id := range slices.Sorted(maps.Keys(r.Nodes)) {
		n := r.Nodes[id]
		if !r.isCurrent(n) {
			continue
		}
		if n.usualSyncTime() > 0 {
			p.byLoad = append(p.byLoad, n)
		}
		complete = complete && len(n.Report.GetStorageFaults()) < MaxEntries
		for _, f := range n.Report.GetStorageFaults() {
			p.slowWrites[f.GetRegionId()] = append(p.slowWrites[f.GetRegionId()], millis(f.GetDurationMs()))
		}
	}
	if !complete || len(p.byLoad) < 2 {
		p.slowWrites = nil
	}
	slices.SortStableFunc(p.byLoad, func(a, b Node) int { return cmp.Compare(b.WriteLoad, a.WriteLoad) })
	return p
}

// medianSyncTime returns the median of the busiest other nodes with at least half of the write load
// of n, or 0 if there are none.
func (p storagePeers) medianSyncTime(n Node) time.Duration {
	var times []time.Duration
	for _, other := range p.byLoad[:min(len(p.byLoad), MaxEntries)] {
		if other.Report != n.Report && n.WriteLoad <= max(lightWriteLoad, 2*other.WriteLoad) {
			times = append(times, other.usualSyncTime())
		}
	}
	if len(times) == 0 {
		return 0
	}
	slices.Sort(times)
	return times[len(times)/2]
}

// isSlowest reports whether only one replica of a region comes near the given write time.
func (p storagePeers) isSlowest(region uint64, took time.Duration) bool {
	near := 0
	for _, other := range p.slowWrites[region] {
		if slowFactor*other > took {
			near++
		}
	}
	return near == 1
}
