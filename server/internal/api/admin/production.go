package admin

import (
	"cmp"
	"context"
	"math"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/catalog"
	"github.com/metasrv/metasrv/config"
	"github.com/metasrv/metasrv/heartbeat"
	"github.com/metasrv/metasrv/internal/backuplog"
	"github.com/metasrv/metasrv/internal/production"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/machine"
	"github.com/metasrv/metasrv/raftfsm/state"
	"github.com/metasrv/metasrv/router"
	"github.com/metasrv/metasrv/scheduler/observed"
	"github.com/metasrv/metasrv/server/internal/admit"
	"github.com/metasrv/metasrv/server/internal/respond"
)

// maxListedProtections is the largest page of ListTableProtections.
const maxListedProtections = 1000

// GetMemberSetup returns the settings of this member that matter for production.
func (s *MaintenanceService) GetMemberSetup(context.Context, *metasrvpb.GetMemberSetupRequest) (*metasrvpb.GetMemberSetupResponse, error) {
	resp := s.setup()
	resp.Header = &metasrvpb.ResponseHeader{ClusterId: s.member.Status().ClusterID, Member: s.member.ID()}
	return resp, nil
}

// GetProtection counts the tables and datanodes that lack a protection. It reads all routes.
func (s *MaintenanceService) GetProtection(ctx context.Context, req *metasrvpb.GetProtectionRequest) (*metasrvpb.GetProtectionResponse, error) {
	view, release, err := s.member.BeginLeaderScan(ctx, req.GetHeader())
	if err != nil {
		return nil, err
	}
	defer release()
	scan, err := s.newProtectionScan(view.View)
	if err != nil {
		return nil, err
	}
	tally := production.NewTally(scan.inventory, time.Now())
	err = scan.eachTable(ctx, 0, func(t *metasrvpb.TableProtection) bool {
		tally.Add(t)
		return true
	})
	if err != nil {
		return nil, err
	}
	return &metasrvpb.GetProtectionResponse{Header: view.Header(), Summary: tally.Summary(), StateBytes: machine.SizeOf(view.View)}, nil
}

// ListTableProtections returns the protection of the next public tables.
func (s *MaintenanceService) ListTableProtections(
	ctx context.Context, req *metasrvpb.ListTableProtectionsRequest,
) (*metasrvpb.ListTableProtectionsResponse, error) {
	after, err := respond.ParseIDPageToken(req)
	if err != nil {
		return nil, err
	}
	only := req.GetTableId()
	if only != 0 {
		after = only - 1
	}
	view, release, err := s.member.BeginLeaderScan(ctx, req.GetHeader())
	if err != nil {
		return nil, err
	}
	defer release()
	scan, err := s.newProtectionScan(view.View)
	if err != nil {
		return nil, err
	}
	resp := &metasrvpb.ListTableProtectionsResponse{Header: view.Header()}
	tables := func(yield func(*metasrvpb.TableProtection, error) bool) {
		err := scan.eachTable(ctx, metasrv.TableID(min(after, math.MaxUint32)), func(t *metasrvpb.TableProtection) bool {
			if only == 0 {
				return yield(t, nil)
			}
			if only == t.GetTableId() {
				yield(t, nil)
			}
			return false
		})
		if err != nil {
			yield(nil, err)
		}
	}
	page := s.budget.NewPage(ctx, min(cmp.Or(req.GetLimit(), maxListedProtections), maxListedProtections)).WithScanRelease(release)
	resp.NextPageToken, err = respond.Paginate(page, resp, tables,
		func(t *metasrvpb.TableProtection) error { return page.Add(t) },
		func(t *metasrvpb.TableProtection) string { return respond.IDPageToken(t.GetTableId()) })
	return resp, err
}

// protectionScan describes the tables of one view.
type protectionScan struct {
	view          state.View
	inventory     *production.Inventory
	registrations map[uint64]metasrv.Registration
	// route and replicas are reused, to avoid allocations.
	route    storagepb.RouteRecord
	replicas []production.Replica
}

func (s *MaintenanceService) newProtectionScan(view state.View) (*protectionScan, error) {
	term := s.member.Term()
	if term == nil {
		return nil, s.member.NotLeaderError()
	}
	statuses, err := observed.Nodes(view, term.Tracker, time.Now())
	if err != nil {
		return nil, err
	}
	settings, err := config.Of(view)
	if err != nil {
		return nil, err
	}
	scan := &protectionScan{view: view, registrations: map[uint64]metasrv.Registration{}}
	var datanodes []*metasrvpb.Node
	for _, n := range statuses {
		if n.Role == metasrvpb.NodeRole_NODE_ROLE_DATANODE {
			datanodes = append(datanodes, &metasrvpb.Node{Peer: n.Record.GetPeer(), Info: n.Record.GetInfo(), Drain: n.Record.GetDrain(), State: n.State})
			scan.registrations[uint64(n.ID)], _ = heartbeat.Registration(view, n.ID)
		}
	}
	scan.inventory = production.NewInventory(datanodes, settings.GetMinInSyncReplicas())
	return scan, nil
}

// eachTable calls visit for the public tables with an id above after, while it returns true.
func (p *protectionScan) eachTable(ctx context.Context, after metasrv.TableID, visit func(*metasrvpb.TableProtection) bool) error {
	for table, err := range catalog.StoredAfter(p.view, after) {
		if err != nil {
			return err
		}
		if err := admit.Yield(ctx); err != nil {
			return err
		}
		if table.State != metasrvpb.TableState_TABLE_STATE_PUBLIC {
			continue
		}
		t, err := p.describe(table)
		if err != nil || !visit(t) {
			return err
		}
	}
	return nil
}

func (p *protectionScan) describe(table catalog.StoredTable) (*metasrvpb.TableProtection, error) {
	if err := router.Stored(p.view, table.ID).Decode(&p.route); err != nil {
		return nil, err
	}
	backups, err := backuplog.Backups(p.view, table.ID)
	if err != nil {
		return nil, err
	}
	name := &metasrvpb.TableName{CatalogName: table.Name.Catalog, SchemaName: table.Name.Schema, TableName: table.Name.Table}
	t := production.NewTable(uint64(table.ID), name)
	t.Shared = router.IsShared(&p.route)
	t.ReplicationFactor = router.ReplicationFactor(&p.route)
	t.MinInSyncReplicas = p.route.MinInSyncReplicas
	t.HasOwnMinimum = p.route.MinInSyncIsExplicit
	t.LastBackupMs = backups.LastCompleteMs
	t.BackupIntervalMs = backups.IntervalMs
	for _, region := range p.route.Regions {
		p.replicas = p.replicas[:0]
		for _, r := range region.Replicas {
			if !r.Dropped {
				node, registered := p.registrations[r.NodeId]
				p.replicas = append(p.replicas, production.Replica{Node: r.NodeId, InSync: r.InSync && !router.Lost(r, node, registered), Learner: r.Learner})
			}
		}
		p.inventory.AddRegion(t, p.replicas)
	}
	return t, nil
}
