package router

import (
	"fmt"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/catalog"
	"github.com/metasrv/metasrv/heartbeat"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// Placements calls f for every replica that is not marked as dropped, in table id order. It
// includes tables being created or dropped. It avoids decoding records, because a new metasrv
// leader must finish this scan before it answers heartbeats.
func Placements(v state.View, f func(heartbeat.Placement)) error {
	for key, value := range v.Ascend(RoutePrefix, RouteStop) {
		table, err := parseTableID(key, RoutePrefix)
		if err != nil {
			return err
		}
		if err := forEachPlacement(v, table, value, f); err != nil {
			return fmt.Errorf("%s: %w", key, err)
		}
	}
	return nil
}

// PlacementsOf is like Placements for a single table.
func PlacementsOf(v state.View, table metasrv.TableID, f func(heartbeat.Placement)) error {
	return forEachPlacement(v, table, routeValue(v, table), f)
}

func forEachPlacement(v state.View, table metasrv.TableID, route []byte, f func(heartbeat.Placement)) error {
	record := catalog.TableValue(v, table)
	schemaVersion := catalog.ReplicaSchemaVersionIn(record)
	public := catalog.IsMaintained(catalog.StateIn(record))
	it := regionIterator{rest: route}
	for it.next() {
		region := &it.region
		for _, r := range it.replicas() {
			if r.dropped {
				continue
			}
			f(heartbeat.Placement{
				Table: table, Node: r.node, StorageGeneration: r.storageGeneration, Exact: public && !region.demoting, OutOfSync: !r.inSync,
				RecoveredEpoch: region.recoveredEpoch,
				Report: heartbeat.RegionReport{
					Region: region.id, Replica: r.id, LeaderEpoch: region.leaderEpoch, ConfVersion: region.confVersion, Role: region.role(r),
					SchemaVersion: schemaVersion,
				},
			})
		}
	}
	return it.err
}
