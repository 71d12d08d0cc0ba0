package tables

import (
	"context"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/catalog"
	"github.com/metasrv/metasrv/internal/backuplog"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/router"
	"github.com/metasrv/metasrv/server/internal/member"
)

// maxBackupTextBytes limits each text about a backup that the state keeps.
const maxBackupTextBytes = 512

// BackupService implements the TableBackups gRPC service.
type BackupService struct {
	metasrvpb.UnimplementedTableBackupsServer
	member Backend
	router *RouterService
}

// NewBackups returns the TableBackups service, which reserves tables through r.
func NewBackups(r *RouterService) *BackupService { return &BackupService{member: r.member, router: r} }

// BeginBackup returns the route and the settings of a PUBLIC table. It ignores the read level of
// the request, because a backup must begin with the latest route.
func (s *BackupService) BeginBackup(ctx context.Context, req *metasrvpb.BeginTableBackupRequest) (*metasrvpb.BeginTableBackupResponse, error) {
	name := catalog.NameOf(req.GetTableName())
	if err := name.Validate(); err != nil {
		return nil, withFieldPrefix("table_name", err)
	}
	view, err := s.member.ReadState(ctx, nil)
	if err != nil {
		return nil, err
	}
	record, err := router.FindForBackup(view.View, name)
	if err != nil {
		return nil, err
	}
	b := router.NewBuilder(member.NodeAddressLookup(view.View))
	resp := &metasrvpb.BeginTableBackupResponse{
		Header: view.Header(), TableRoute: b.Add(record), Replicas: router.ReplicationFactor(record.Route), UncleanFailover: record.Route.UncleanFailover,
	}
	resp.Peers = b.Peers()
	if record.Route.MinInSyncIsExplicit {
		resp.MinInSyncReplicas = record.Route.MinInSyncReplicas
	}
	return resp, nil
}

// FinishBackup records the outcome of a backup. It shortens long texts, because a refusal would
// lose the outcome.
func (s *BackupService) FinishBackup(ctx context.Context, req *metasrvpb.FinishTableBackupRequest) (*metasrvpb.FinishTableBackupResponse, error) {
	if err := catalog.NameOf(req.GetTableName()).Validate(); err != nil {
		return nil, withFieldPrefix("table_name", err)
	}
	if req.GetTableId() == 0 {
		return nil, metasrv.InvalidArgument("table_id", "is 0")
	}
	earlier, err := backuplog.Backups(s.member.View(), metasrv.TableID(req.GetTableId()))
	if err != nil {
		return nil, err
	}
	now := time.Now()
	command := &storagepb.FinishTableBackup{
		TableId: req.GetTableId(), Name: req.GetTableName(), SizeBytes: req.GetSizeBytes(), WallTimeMs: now.UnixMilli(),
		BackupId: shorten(req.GetBackupId()), Location: shorten(req.GetLocation()), Error: shorten(req.GetError()),
		IntervalMs: uint64(backuplog.UsualInterval(earlier, now).Milliseconds()),
	}
	h, err := s.member.Execute(ctx, req.GetHeader(), storagepb.CommandKind_COMMAND_KIND_FINISH_TABLE_BACKUP, command, &emptypb.Empty{})
	if err != nil {
		return nil, err
	}
	return &metasrvpb.FinishTableBackupResponse{Header: h}, nil
}

// ForgetBackups deletes the times of a PUBLIC table's backups, if there are any.
func (s *BackupService) ForgetBackups(ctx context.Context, req *metasrvpb.ForgetTableBackupsRequest) (*metasrvpb.ForgetTableBackupsResponse, error) {
	if err := catalog.NameOf(req.GetTableName()).Validate(); err != nil {
		return nil, withFieldPrefix("table_name", err)
	}
	command := &storagepb.ForgetTableBackups{Name: req.GetTableName()}
	h, err := s.member.Execute(ctx, req.GetHeader(), storagepb.CommandKind_COMMAND_KIND_FORGET_TABLE_BACKUPS, command, &emptypb.Empty{})
	if err != nil {
		return nil, err
	}
	return &metasrvpb.ForgetTableBackupsResponse{Header: h}, nil
}

// BeginRestore places and reserves a table for the rows of a backup.
func (s *BackupService) BeginRestore(ctx context.Context, req *metasrvpb.BeginTableRestoreRequest) (*metasrvpb.RouteResponse, error) {
	if req.GetTable() == nil {
		return nil, metasrv.InvalidArgument("table", "is missing")
	}
	plan := func(t *member.Term) (proto.Message, func(uint64), error) {
		table, done, err := t.Creations.PlanRestore(ctx, s.member.View(), req.GetTable())
		return &storagepb.BeginTableRestore{Table: table, Source: shorten(req.GetSource())}, done, withFieldPrefix("table", err)
	}
	return s.router.reserve(ctx, req.GetHeader(), storagepb.CommandKind_COMMAND_KIND_BEGIN_TABLE_RESTORE, plan)
}

// RenewRestore restarts the creation timeout of a restore, in the memory of the metasrv leader.
func (s *BackupService) RenewRestore(ctx context.Context, req *metasrvpb.RenewTableRestoreRequest) (*metasrvpb.RenewTableRestoreResponse, error) {
	if req.GetTableId() == 0 {
		return nil, metasrv.InvalidArgument("table_id", "is 0")
	}
	view, err := s.member.ReadState(ctx, nil)
	if err != nil {
		return nil, err
	}
	t := s.member.Term()
	if t == nil {
		return nil, s.member.NotLeaderError()
	}
	if err := t.Creations.RenewRestore(view.View, metasrv.TableID(req.GetTableId()), req.GetCreationToken()); err != nil {
		return nil, err
	}
	return &metasrvpb.RenewTableRestoreResponse{Header: view.Header()}, nil
}

// shorten cuts text off after maxBackupTextBytes, between two characters.
func shorten(text string) string {
	if len(text) <= maxBackupTextBytes {
		return text
	}
	return strings.ToValidUTF8(text[:maxBackupTextBytes], "") + "…"
}
