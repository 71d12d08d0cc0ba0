package tables

import (
	"context"
	"fmt"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/catalog"
	"github.com/metasrv/metasrv/heartbeat"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
	"github.com/metasrv/metasrv/router"
	"github.com/metasrv/metasrv/scheduler/control"
)

// retiredNamesTimeout is how long a change waits for replicas, and retiredNamesPollInterval is how
// often it looks at their reports. The refusal must arrive before a client gives up its attempt.
const retiredNamesTimeout, retiredNamesPollInterval = 2500 * time.Millisecond, 100 * time.Millisecond

// guardColumnNames keeps a name from meaning different columns to an old frontend and to a replica
// (catalog/DESIGN.md). The caller must call release after it has executed cmd.
func (s *CatalogService) guardColumnNames(ctx context.Context, cmd *storagepb.ChangeTable) (release func(), err error) {
	frontend, err := frontendWithoutSchemaVersions(s.member.View())
	if frontend == nil {
		return func() {}, err
	}
	release = func() { s.columnNames.Release(1) }
	for began := time.Now(); ; control.Pause(ctx, retiredNamesPollInterval) {
		if err := s.columnNames.Acquire(ctx, 1); err != nil {
			return nil, err
		}
		behind, err := s.checkColumnNames(cmd, frontend)
		if behind == 0 && err == nil {
			return release, nil
		}
		release()
		if err != nil {
			return nil, err
		}
		if time.Since(began) > retiredNamesTimeout {
			return nil, refuseForOldFrontend(frontend, fmt.Sprintf("a new column name must wait until node %d has confirmed the last drop or rename. "+
				"Try again when that node works", behind))
		}
	}
}

func refuseForOldFrontend(frontend *metasrvpb.Peer, consequence string) error {
	return metasrv.ErrNodeLacksAbility.With("frontend %d at %s sends no schema version, so %s, or upgrade the frontend. "+
		"If it has stopped for good: metactl node remove %d", frontend.Id, frontend.Addr, consequence, frontend.Id)
}

// frontendWithoutSchemaVersions returns a frontend that has no abilities, or nil. Abilities and
// schema versions were introduced in the same release.
func frontendWithoutSchemaVersions(v state.View) (*metasrvpb.Peer, error) {
	for node, err := range heartbeat.EachNode(v) {
		if err != nil {
			return nil, err
		}
		if heartbeat.RoleOf(node) == metasrvpb.NodeRole_NODE_ROLE_FRONTEND && len(node.GetInfo().GetAbilities()) == 0 {
			return node.GetPeer(), nil
		}
	}
	return nil, nil
}

// checkColumnNames returns a node for which cmd must wait. If there is none, it binds cmd to the
// schema version that it has checked.
func (s *CatalogService) checkColumnNames(cmd *storagepb.ChangeTable, frontend *metasrvpb.Peer) (behind metasrv.NodeID, err error) {
	term := s.member.Term()
	if term == nil {
		return 0, s.member.NotLeaderError()
	}
	view := term.View()
	change, err := catalog.PlanChange(view, cmd)
	if err != nil && cmd.Replacement != nil {
		return 0, nil // datanodes won't follow this AlterTable
	}
	if err != nil {
		return 0, err
	}
	hasNewNames, taken := change.NewNames()
	if taken != "" {
		return 0, refuseForOldFrontend(frontend,
			fmt.Sprintf("it could mix up the two columns named %q. Free the name in one change and use it in the next", taken))
	}
	if hasNewNames {
		if behind, err = nodeWithRetiredNames(view, term.Tracker, change.Table); behind != 0 || err != nil {
			return behind, err
		}
	}
	cmd.ExpectedSchemaVersion = change.Table.SchemaVersion
	return 0, nil
}

// nodeWithRetiredNames returns a node whose in-sync replica has not reported the table's
// min_version, or 0. It also returns 0 if datanodes would not get a change anyway.
func nodeWithRetiredNames(v state.View, t *heartbeat.Tracker, table *storagepb.TableRecord) (metasrv.NodeID, error) {
	id, version := metasrv.TableID(table.Id), catalog.ReplicaSchema(table).GetMinVersion()
	route, err := router.Route(v, id)
	if err != nil || version == 0 {
		return 0, err
	}
	if follows := router.CheckSchemaIsNewest(v, id) == nil && router.RequireAbility(v, route, metasrvpb.Ability_ABILITY_ALTER) == nil; !follows {
		return 0, nil
	}
	for _, region := range route.Regions {
		for _, r := range region.Replicas {
			report, _ := t.Region(metasrv.NodeID(r.NodeId), metasrv.RegionID(region.RegionId), metasrv.ReplicaID(r.ReplicaId))
			if r.InSync && report.SchemaVersion < version {
				return metasrv.NodeID(r.NodeId), nil
			}
		}
	}
	return 0, nil
}
