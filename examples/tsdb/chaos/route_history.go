package main

import (
	"fmt"
	"slices"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/router/partition"
)

// routeHistory records the keys of all regions that the tables of the workload have had.
type routeHistory struct {
	mu     sync.Mutex
	latest map[string]*client.TableRoute
	keys   map[uint64]regionKeys
}

// regionKeys describes the rows of a region, as a partition of one rule of its table.
type regionKeys struct {
	keys      *metasrvpb.RegionKeys
	rule      *partition.Partitioner
	partition int
}

func newRouteHistory() *routeHistory {
	return &routeHistory{latest: map[string]*client.TableRoute{}, keys: map[uint64]regionKeys{}}
}

// record adds a route. It fails unless each row has exactly one region, and each region id has the
// keys that it always had.
func (h *routeHistory) record(m *metasrvpb.TableRoute, peers []*metasrvpb.Peer) error {
	route, err := client.NewTableRoute(m, peers)
	if err != nil || !slices.Contains(workloadTables, route.Name.Table) {
		return err
	}
	rule, err := route.Partitioner()
	if err != nil {
		return err
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	h.latest[route.Name.Table] = route
	for i, r := range route.Regions {
		if !r.HasLeader() {
			continue // it may be a placeholder of a restore
		}
		keys := partition.KeysOf(m.GetTable().GetPartitionRule(), uint32(i))
		if before, ok := h.keys[uint64(r.ID)]; ok && !proto.Equal(before.keys, keys) {
			return fmt.Errorf("region %d had the keys {%v}, and now has {%v}", r.ID, before.keys, keys)
		}
		h.keys[uint64(r.ID)] = regionKeys{keys, rule, i}
	}
	return nil
}

// route returns the latest route of a table, also while it is dropped.
func (h *routeHistory) route(table string) *client.TableRoute {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.latest[table]
}

// regionIDs returns the regions of the latest routes.
func (h *routeHistory) regionIDs() (ids []uint64) {
	for _, table := range workloadTables {
		if route := h.route(table); route != nil {
			for _, r := range route.Regions {
				ids = append(ids, uint64(r.ID))
			}
		}
	}
	return ids
}

// checkSuccession returns an error if a region has acknowledged a write that began after a write of
// a later region with some of the same keys.
func (h *routeHistory) checkSuccession(journals [][]journalLine) error {
	first, last := map[uint64]time.Time{}, map[uint64]time.Time{}
	for _, lines := range journals {
		for _, l := range lines {
			if l.kind == "ack" && (first[l.region].IsZero() || l.at.Before(first[l.region])) {
				first[l.region] = l.at
			}
			if l.kind == "ack" && l.at.After(last[l.region]) {
				last[l.region] = l.at
			}
		}
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	for source, ended := range last {
		for target, began := range first {
			if source < target && ended.After(began) && h.shareKeys(source, target) {
				return fmt.Errorf("region %d acknowledged at %s, but its successor %d already at %s", source, ended.Format(timeFormat), target, began.Format(timeFormat))
			}
		}
	}
	return nil
}

// shareKeys reports whether two regions are known to have common keys. The caller holds h.mu.
func (h *routeHistory) shareKeys(a, b uint64) bool {
	x, y := h.keys[a], h.keys[b]
	return metasrv.RegionID(a).Table() == metasrv.RegionID(b).Table() && x.rule != nil && y.rule != nil &&
		slices.Contains(x.rule.Overlapping(y.rule, y.partition), x.partition)
}
