package tables

import (
	"context"
	"errors"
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

const (
	// A change waits for replicas for at most retiredNamesTimeout. Then its caller must retry.
	retiredNamesTimeout      = 3 * time.Second
	retiredNamesPollInterval = 50 * time.Millisecond
)

// guardColumnNames keeps a name from meaning different columns to an old frontend and to a replica
// (catalog/DESIGN.md). The caller must call release after it has executed cmd.
func (s *CatalogService) guardColumnNames(ctx context.Context, cmd *storagepb.ChangeTable) (release func(), err error) {
	frontend, err := frontendWithoutSchemaVersions(s.member.View())
	if frontend == nil {
		return func() {}, err
	}
	for began := time.Now(); ; {
		s.columnNames.Lock()
		if err = s.checkColumnNames(cmd, frontend); err == nil {
			return s.columnNames.Unlock, nil
		}
		s.columnNames.Unlock()
		if !errors.Is(err, metasrv.ErrNodesNotHeard) || time.Since(began) > retiredNamesTimeout || !control.Pause(ctx, retiredNamesPollInterval) {
			return nil, err
		}
	}
}

// frontendWithoutSchemaVersions returns a frontend that has no abilities, or nil. Abilities and
// schema versions are of the same release.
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

func (s *CatalogService) checkColumnNames(cmd *storagepb.ChangeTable, frontend *metasrvpb.Peer) error {
	term := s.member.Term()
	if term == nil {
		return s.member.NotLeaderError()
	}
	view := term.View()
	change, err := catalog.PlanChange(view, cmd)
	if err != nil {
		return nil //nolint:nilerr // the command gives the same error, or hides the change from datanodes
	}
	hasNewNames, taken := change.NewNames()
	if taken != "" {
		return metasrv.ErrNodeLacksAbility.With("frontend %d at %s names no schema versions, so it could mix up the two columns named %q. "+
			"Free the name in one change and use it in the next, or upgrade the frontend", frontend.Id, frontend.Addr, taken)
	}
	retiredAt := catalog.ReplicaSchema(change.Table).GetMinVersion()
	if !hasNewNames || retiredAt == 0 {
		return nil
	}
	route, err := router.Route(view, metasrv.TableID(change.Table.Id))
	if node := nodeBelowSchema(term.Tracker, route, retiredAt); node != 0 {
		return metasrv.ErrNodesNotHeard.With("node %d has not confirmed the last drop or rename in this table yet. "+
			"New column names wait for it, because frontend %d names no schema versions; see: metactl status", node, frontend.Id)
	}
	return err
}

// nodeBelowSchema returns a node that may serve a region of route with an older schema, or 0.
func nodeBelowSchema(t *heartbeat.Tracker, route *storagepb.RouteRecord, version uint64) metasrv.NodeID {
	for _, region := range route.GetRegions() {
		for _, r := range region.Replicas {
			node := metasrv.NodeID(r.NodeId)
			if report, _ := t.Region(node, metasrv.RegionID(region.RegionId), metasrv.ReplicaID(r.ReplicaId)); report.SchemaVersion >= version {
				continue
			}
			if r.ReplicaId == region.LeaderReplicaId || r.InSync && !t.HasFailed(node, time.Now()) {
				return node
			}
		}
	}
	return 0
}
