package tables

import (
	"context"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/catalog"
	"github.com/metasrv/metasrv/config"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
	"github.com/metasrv/metasrv/router"
	"github.com/metasrv/metasrv/server/internal/member"
)

// drop proposes the command for req. The applier looks up the retention.
func (s *RouterService) drop(ctx context.Context, req *metasrvpb.DeleteRequest, result *storagepb.TableResult) (*metasrvpb.ResponseHeader, error) {
	if t := s.member.Term(); t != nil {
		if err := t.Restore.AwaitTableAdoption(ctx); err != nil { // a later table may have the name
			return nil, err
		}
	}
	view, command := s.member.View(), &storagepb.DropTable{Name: req.GetTableName()}
	if !req.GetPurge() && view.ClusterVersion() >= config.DropRetentionMinVersion {
		command.Retain, command.WallTimeMs = true, time.Now().UnixMilli()
	}
	if view.ClusterVersion() >= catalog.TableIdentityMinVersion {
		command.TableId = req.GetTableId()
	} else if table, err := catalog.FindTable(view, catalog.NameOf(command.Name)); err == nil {
		if err := catalog.CheckID(table, req.GetTableId()); err != nil {
			return s.member.ResultOfEarlierAttempt(ctx, req.GetHeader(), err, result)
		}
	}
	return s.member.Execute(ctx, req.GetHeader(), storagepb.CommandKind_COMMAND_KIND_DROP_TABLE, command, result)
}

func (s *RouterService) Undrop(ctx context.Context, req *metasrvpb.UndropRequest) (*metasrvpb.UndropResponse, error) {
	if err := validateNameOrID(req.GetTableName(), req.GetTableId()); err != nil {
		return nil, err
	}
	if name := req.GetNewTableName(); name != "" {
		if err := metasrv.ValidateName("new_table_name", name); err != nil {
			return nil, err
		}
	}
	t := s.member.Term()
	if t == nil {
		return nil, s.member.NotLeaderError()
	}
	if err := t.Restore.AwaitTableAdoption(ctx); err != nil { // a later table may have the name
		return nil, err
	}
	if err := checkUndropBeforeVersion5(s.member.View(), req); err != nil {
		return nil, err
	}
	var result storagepb.TableResult
	h, err := s.member.Execute(ctx, req.GetHeader(), storagepb.CommandKind_COMMAND_KIND_UNDROP_TABLE, &storagepb.UndropTable{
		Name: req.GetTableName(), TableId: req.GetTableId(), NewTableName: req.GetNewTableName(), WallTimeMs: time.Now().UnixMilli(),
	}, &result)
	if err != nil {
		return nil, err
	}
	return &metasrvpb.UndropResponse{
		Header: h, Table: catalog.ToTable(result.GetTable()), Warnings: member.RenameWarnings(s.member.View(), result.GetTable().GetId()),
	}, nil
}

// checkUndropBeforeVersion5 makes the check of rule 31 while the command can't.
func checkUndropBeforeVersion5(v state.View, req *metasrvpb.UndropRequest) error {
	if v.ClusterVersion() >= catalog.TableIdentityMinVersion || req.GetNewTableName() == "" {
		return nil
	}
	table, _ := catalog.FindRetained(v, req.GetTableName(), metasrv.TableID(req.GetTableId())) // the command fails too
	if table.GetSchema().GetVersion() == 0 {
		return nil
	}
	return router.CheckSchemaIsNewest(v, metasrv.TableID(table.Id))
}

func (s *RouterService) Purge(ctx context.Context, req *metasrvpb.PurgeRequest) (*metasrvpb.PurgeResponse, error) {
	if err := validateNameOrID(req.GetTableName(), req.GetTableId()); err != nil {
		return nil, err
	}
	var result storagepb.TableResult
	h, err := s.member.Execute(ctx, req.GetHeader(), storagepb.CommandKind_COMMAND_KIND_PURGE_TABLE,
		&storagepb.PurgeTable{Name: req.GetTableName(), TableId: req.GetTableId()}, &result)
	if err != nil {
		return nil, err
	}
	return &metasrvpb.PurgeResponse{Header: h, Table: catalog.ToTable(result.GetTable())}, nil
}

// validateNameOrID returns ErrInvalidArgument unless a request has either a valid name or an id.
func validateNameOrID(name *metasrvpb.TableName, id uint64) error {
	switch {
	case id == 0:
		return withFieldPrefix("table_name", catalog.NameOf(name).Validate())
	case name != nil:
		return metasrv.InvalidArgument("table_id", "can't be given together with table_name")
	}
	return nil
}
