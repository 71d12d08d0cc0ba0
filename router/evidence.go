package router

import (
	"cmp"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/catalog"
	"github.com/metasrv/metasrv/heartbeat"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

var _ heartbeat.EvidenceRules = Rules{}

// NeedsEvidence implements heartbeat.EvidenceRules.
func (Rules) NeedsEvidence(v state.View, table metasrv.TableID) bool {
	return catalog.IsMaintained(tableState(v, table)) && Stored(v, table).SharedStore() == 0
}

// MissingEvidence implements heartbeat.EvidenceRules.
func (Rules) MissingEvidence(v state.View, replaced []heartbeat.RegionReport, reported heartbeat.ReportLookup) ([]metasrv.RegionID, error) {
	table := replaced[0].Region.Table()
	route, err := readRouteOutline(routeValue(v, table))
	if err != nil {
		return nil, routeError(table, err)
	}
	outcome, err := Restored(v, table)
	if err != nil {
		return nil, err
	}
	unclean, _ := Rules{}.RequiresLease(v, table)
	missing := make([]metasrv.RegionID, len(replaced))
	for i, old := range replaced {
		if old.Role == metasrvpb.ReplicaRole_REPLICA_ROLE_LEARNER && old.LogSequence == 0 {
			continue // it is empty, or a target that was never used
		}
		successors, err := route.successorsOf(old)
		if err != nil {
			return nil, routeError(table, err)
		}
		if unclean || outcome.ForcedRegions > 0 {
			old.LogSequence = 0 // the loss of its last entries was accepted
		} else if len(successors) > 0 && IsNewerThanRestore(v, old) {
			missing[i] = successors[0].id
			continue
		}
		if at := slices.IndexFunc(successors, func(r *regionOutline) bool { return !r.hasRowsOf(v, old, reported) }); at >= 0 {
			missing[i] = successors[at].id
		}
	}
	return missing, nil
}

// routeOutline is a route that is decoded only as far as needed.
type routeOutline struct {
	regions []*regionOutline // sorted by id
	// targets has the regions by their sources. readLineages sets it and truncatedBelow.
	targets map[metasrv.RegionID][]*regionOutline
	// truncatedBelow is above the ids of all replicas whose rows a truncation has deleted.
	truncatedBelow metasrv.ReplicaID
}

type regionOutline struct {
	id      metasrv.RegionID
	record  []byte
	sources []*metasrvpb.SourceRegion
	// confirmed is true once an in-sync replica was found among the reports.
	confirmed bool
}

func readRouteOutline(value []byte) (*routeOutline, error) {
	route, it := &routeOutline{}, regionIterator{rest: value}
	for record, ok := it.nextRecord(); ok && it.decode(record); record, ok = it.nextRecord() {
		route.regions = append(route.regions, &regionOutline{id: it.region.id, record: record})
	}
	slices.SortFunc(route.regions, func(a, b *regionOutline) int { return cmp.Compare(a.id, b.id) })
	return route, it.err
}

func (route *routeOutline) readLineages() error {
	if route.targets != nil {
		return nil
	}
	route.targets = map[metasrv.RegionID][]*regionOutline{}
	for _, r := range route.regions {
		lineage := &metasrvpb.Lineage{}
		_, encoded := state.Field(r.record, regionLineageField)
		if err := proto.Unmarshal(encoded, lineage); err != nil {
			return err
		}
		if r.sources = lineage.Sources; lineage.Truncated {
			route.truncatedBelow = metasrv.ReplicaID(lineage.Generation)
		}
		for _, source := range r.sources {
			id := metasrv.RegionID(source.RegionId)
			route.targets[id] = append(route.targets[id], r)
		}
	}
	return nil
}

// successorsOf returns the regions that may have taken over the rows of a replaced replica. It
// returns none if a truncation has deleted the rows.
func (route *routeOutline) successorsOf(old heartbeat.RegionReport) ([]*regionOutline, error) {
	at, inRoute := slices.BinarySearchFunc(route.regions, old.Region, func(r *regionOutline, id metasrv.RegionID) int { return cmp.Compare(r.id, id) })
	if inRoute {
		return route.regions[at : at+1], nil
	}
	if err := route.readLineages(); err != nil || old.Replica < route.truncatedBelow {
		return nil, err
	}
	switch direct := route.targets[old.Region]; {
	case len(direct) == 2, len(direct) == 1 && len(direct[0].sources) == 2: // a whole split or merge
		return direct, nil
	case at == len(route.regions): // a restore has given the region up
		return route.regions, nil
	}
	return route.regions[at:], nil // targets have higher numbers than their sources
}

// hasRowsOf reports whether an in-sync replica of r is reported, and is behind neither old nor the
// low watermark. A higher epoch proves nothing, because an old disk gets it from metasrv.
func (r *regionOutline) hasRowsOf(v state.View, old heartbeat.RegionReport, reported heartbeat.ReportLookup) bool {
	if r.confirmed && r.id != old.Region {
		return true
	}
	var it regionIterator
	r.confirmed = it.decode(r.record) && slices.ContainsFunc(it.replicas(), func(replica storedReplica) bool {
		w, ok := reported(replica.node, r.id, replica.id)
		serves := ok && replica.inSync && w.Role != metasrvpb.ReplicaRole_REPLICA_ROLE_LEARNER
		if serves && w.LeaderEpoch == 0 { // a node with leases has not read the replica yet
			node, _ := heartbeat.Registration(v, replica.node)
			return !node.KeepsLeases
		}
		longEnough := w.LogSequence >= old.LogSequence || old.LeaderEpoch < it.region.recoveredEpoch
		return serves && (r.id != old.Region || longEnough && w.Log().Compare(it.region.watermark) >= 0)
	})
	return r.confirmed
}
