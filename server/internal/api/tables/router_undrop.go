package tables

import (
	"context"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/catalog"
	"github.com/metasrv/metasrv/config"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// dropCommand returns the command for req. The applier looks up the retention.
func (s *RouterService) dropCommand(req *metasrvpb.DeleteRequest) *storagepb.DropTable {
	command := &storagepb.DropTable{Name: req.GetTableName()}
	if !req.GetPurge() && s.member.View().ClusterVersion() >= config.DropRetentionMinVersion {
		command.Retain, command.WallTimeMs = true, time.Now().UnixMilli()
	}
	return command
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
	var result storagepb.TableResult
	h, err := s.member.Execute(ctx, req.GetHeader(), storagepb.CommandKind_COMMAND_KIND_UNDROP_TABLE, &storagepb.UndropTable{
		Name: req.GetTableName(), TableId: req.GetTableId(), NewTableName: req.GetNewTableName(), WallTimeMs: time.Now().UnixMilli(),
	}, &result)
	if err != nil {
		return nil, err
	}
	return &metasrvpb.UndropResponse{Header: h, Table: catalog.ToTable(result.GetTable())}, nil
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
