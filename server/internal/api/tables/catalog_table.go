package tables

import (
	"context"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/catalog"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/proto/metasrv/storage/wire"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
	"github.com/metasrv/metasrv/router"
	"github.com/metasrv/metasrv/server/internal/member"
)

func (s *CatalogService) GetTable(ctx context.Context, req *metasrvpb.GetTableRequest) (*metasrvpb.GetTableResponse, error) {
	view, err := s.member.ReadState(ctx, req.GetHeader())
	if err != nil {
		return nil, err
	}
	id, err := resolvePublicTableID(view, req)
	if err != nil {
		return nil, err
	}
	// A table definition can be large. Send it through a Page, which avoids decoding it and charges
	// its size to the response memory budget.
	page := s.budget.NewPage(ctx, 0)
	defer page.Close()
	if err := page.Reserve(len(catalog.TableValue(view, id))); err != nil {
		return nil, err
	}
	table, err := catalog.GetStoredTable(view, id)
	if err == nil {
		err = addTable(page, table, metasrvpb.TableView_TABLE_VIEW_UNSPECIFIED)
	}
	if err != nil {
		return nil, err
	}
	resp := &metasrvpb.GetTableResponse{Header: view.Header()}
	if n := router.Stored(view, id).MinInSync().Replicas; n > 0 {
		resp.MinInSyncReplicas = &n
	}
	page.AttachTo(resp)
	return resp, nil
}

// resolvePublicTableID resolves the table name or id in req to the id of a PUBLIC (committed)
// table. It decodes the table record only to build an error.
func resolvePublicTableID(view state.View, req *metasrvpb.GetTableRequest) (id metasrv.TableID, err error) {
	name := catalog.NameOf(req.GetTableName())
	if id = metasrv.TableID(req.GetTableId()); req.GetTableName() != nil {
		id, _, _ = catalog.NamedTable(view, name)
	}
	switch {
	case IsTablePublic(view, id):
	case req.GetTableName() != nil:
		_, err = catalog.FindTable(view, name)
	default:
		_, err = catalog.GetPublicTable(view, id)
	}
	return id, err
}

// IsTablePublic reports whether the table exists and is PUBLIC (committed). It doesn't decode the
// record.
func IsTablePublic(view state.View, id metasrv.TableID) bool {
	return catalog.StateIn(catalog.TableValue(view, id)) == metasrvpb.TableState_TABLE_STATE_PUBLIC
}

func (s *CatalogService) AlterTable(ctx context.Context, req *metasrvpb.AlterTableRequest) (*metasrvpb.AlterTableResponse, error) {
	if err := catalog.ValidateAlteredSchema("schema", req.GetSchema()); err != nil {
		return nil, err
	}
	if s.isVersioned(metasrv.TableID(req.GetTableId())) {
		resp, err := s.changeTable(ctx, req.GetHeader(), &storagepb.ChangeTable{
			TableId: req.GetTableId(), ExpectedSchemaVersion: req.GetExpectedSchemaVersion(), Replacement: req.GetSchema(),
		})
		if err != nil {
			return nil, err
		}
		return &metasrvpb.AlterTableResponse{Header: resp.Header, Table: resp.Table}, nil
	}
	var result storagepb.TableResult
	done, err := s.reserveThroughput(ctx, req.GetTableId(), req.GetSchema())
	if err != nil {
		h, err := s.member.ResultOfEarlierAttempt(ctx, req.GetHeader(), err, &result)
		if err != nil {
			return nil, err
		}
		return &metasrvpb.AlterTableResponse{Header: h, Table: catalog.ToTable(result.GetTable())}, nil
	}
	h, err := s.member.Execute(ctx, req.GetHeader(), storagepb.CommandKind_COMMAND_KIND_ALTER_TABLE, &storagepb.AlterTable{
		TableId: req.GetTableId(), ExpectedSchemaVersion: req.GetExpectedSchemaVersion(), Schema: req.GetSchema(),
	}, &result)
	done(h.GetRevision())
	if err != nil {
		return nil, err
	}
	return &metasrvpb.AlterTableResponse{Header: h, Table: catalog.ToTable(result.GetTable())}, nil
}

// reserveThroughput reserves datanode capacity for the throughput requested in schema, and fails if
// capacity is insufficient. The caller must call done with the revision of its table change, or 0
// if the change failed. On a follower, reserveThroughput is a no-op.
func (s *CatalogService) reserveThroughput(ctx context.Context, table uint64, schema *metasrvpb.TableSchema) (done func(uint64), err error) {
	t := s.member.Term()
	if t == nil || schema == nil {
		return func(uint64) {}, nil
	}
	return t.Creations.ReserveThroughput(ctx, metasrv.TableID(table), schema)
}

func (s *CatalogService) RenameTable(ctx context.Context, req *metasrvpb.RenameTableRequest) (*metasrvpb.RenameTableResponse, error) {
	if err := catalog.NameOf(req.GetTableName()).Validate(); err != nil {
		return nil, err
	}
	if err := metasrv.ValidateName("new_table_name", req.GetNewTableName()); err != nil {
		return nil, err
	}
	view, kind := s.member.View(), storagepb.CommandKind_COMMAND_KIND_RENAME_TABLE
	if view.ClusterVersion() >= catalog.TableIdentityMinVersion {
		kind = storagepb.CommandKind_COMMAND_KIND_RENAME_AND_FENCE
	} else if id, _, _ := catalog.NamedTable(view, catalog.NameOf(req.GetTableName())); s.isVersioned(id) {
		if err := router.CheckSchemaIsNewest(view, id); err != nil {
			return nil, err
		}
	}
	var result storagepb.TableResult
	h, err := s.member.Execute(ctx, req.GetHeader(), kind,
		&storagepb.RenameTable{Name: req.GetTableName(), NewTableName: req.GetNewTableName()}, &result)
	if err != nil {
		return nil, err
	}
	return &metasrvpb.RenameTableResponse{
		Header: h, Table: catalog.ToTable(result.GetTable()), Warnings: member.RenameWarnings(s.member.View(), result.GetTable().GetId()),
	}, nil
}

func (s *CatalogService) CommitTable(ctx context.Context, req *metasrvpb.CommitTableRequest) (*metasrvpb.CommitTableResponse, error) {
	if err := router.ValidateCommit(req); err != nil {
		return nil, err
	}
	// Allocate all replica records in one slab, because a table can have many.
	var slab wire.Slab[storagepb.CommittedReplica]
	replicas := slab.Alloc(nil, len(req.GetReplicas()), 1)
	for i, r := range req.GetReplicas() {
		to := replicas[i]
		to.RegionId, to.ReplicaId, to.NodeId, to.Incarnation = r.GetRegionId(), r.GetReplicaId(), r.GetNodeId(), r.GetIncarnation()
	}
	var result router.TableOnly
	done, err := s.reserveThroughput(ctx, req.GetTableId(), req.GetSchema())
	if err != nil {
		h, err := s.member.ResultOfEarlierAttempt(ctx, req.GetHeader(), err, &result)
		if err != nil {
			return nil, err
		}
		return &metasrvpb.CommitTableResponse{Header: h, Table: catalog.ToTable(result.GetTable())}, nil
	}
	h, err := s.member.Execute(ctx, req.GetHeader(), storagepb.CommandKind_COMMAND_KIND_COMMIT_TABLE, &storagepb.CommitTable{
		TableId: req.GetTableId(), CreationToken: req.GetCreationToken(), Schema: req.GetSchema(), Replicas: replicas,
	}, &result)
	done(h.GetRevision())
	if err != nil {
		return nil, err
	}
	return &metasrvpb.CommitTableResponse{Header: h, Table: catalog.ToTable(result.GetTable())}, nil
}

func (s *CatalogService) AbortTable(ctx context.Context, req *metasrvpb.AbortTableRequest) (*metasrvpb.AbortTableResponse, error) {
	if err := router.ValidateAbort(req); err != nil {
		return nil, err
	}
	h, err := s.member.Execute(ctx, req.GetHeader(), storagepb.CommandKind_COMMAND_KIND_ABORT_TABLE, &storagepb.AbortTable{
		TableId: req.GetTableId(), CreationToken: req.GetCreationToken(), Reason: req.GetReason(),
	}, &storagepb.TableResult{})
	if err != nil {
		return nil, err
	}
	return &metasrvpb.AbortTableResponse{Header: h}, nil
}
