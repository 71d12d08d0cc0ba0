package tables

import (
	"context"
	"fmt"
	"slices"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/catalog"
	"github.com/metasrv/metasrv/catalog/schema"
	"github.com/metasrv/metasrv/internal/shell"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/router"
	"github.com/metasrv/metasrv/server/internal/member"
)

func (s *CatalogService) ChangeTable(ctx context.Context, req *metasrvpb.ChangeTableRequest) (*metasrvpb.ChangeTableResponse, error) {
	if err := catalog.NameOf(req.GetTableName()).Validate(); err != nil {
		return nil, err
	}
	if err := catalog.ValidateChanges(req.GetChanges()); err != nil {
		return nil, err
	}
	return s.changeTable(ctx, req.GetHeader(), &storagepb.ChangeTable{
		Name: req.GetTableName(), TableId: req.GetTableId(), ExpectedSchemaVersion: req.GetExpectedSchemaVersion(), Changes: req.GetChanges(),
	})
}

func (s *CatalogService) changeTable(ctx context.Context, header *metasrvpb.RequestHeader, cmd *storagepb.ChangeTable) (*metasrvpb.ChangeTableResponse, error) {
	var h *metasrvpb.ResponseHeader
	var result storagepb.TableResult
	var done func(revision uint64)
	release, err := s.guardColumnNames(ctx, cmd)
	if err == nil {
		defer release()
		done, err = s.reserveForChange(ctx, cmd)
	}
	if err != nil {
		h, err = s.member.ResultOfEarlierAttempt(ctx, header, err, &result)
	} else {
		h, err = s.member.Execute(ctx, header, storagepb.CommandKind_COMMAND_KIND_CHANGE_TABLE, cmd, &result)
		done(h.GetRevision())
	}
	if err != nil {
		return nil, err
	}
	return &metasrvpb.ChangeTableResponse{
		Header: h, Table: catalog.ToTable(result.GetTable()), RouteVersion: result.GetRoute().GetRouteVersion(),
		Warnings: append(member.RenameWarnings(s.member.View(), result.GetTable().GetId()), s.minInSyncWarnings(cmd, result.GetTable())...),
	}, nil
}

// minInSyncWarnings warns if cmd has set a minimum that stops writes, now or at the next restart.
func (s *CatalogService) minInSyncWarnings(cmd *storagepb.ChangeTable, table *storagepb.TableRecord) []string {
	if !slices.ContainsFunc(cmd.Changes, schema.IsMinInSync) {
		return nil
	}
	route, _ := router.Route(s.member.View(), metasrv.TableID(table.GetId())) // nil if it was dropped meanwhile
	switch needed := route.GetMinInSyncReplicas(); {
	case needed < 2:
	case slices.ContainsFunc(route.Regions, func(r *storagepb.RegionRecord) bool { return router.CountInSync(r) < needed }):
		return []string{"some regions have fewer in-sync replicas, and refuse writes now. See: metactl region list --problem"}
	case needed == router.ReplicationFactor(route):
		return []string{fmt.Sprintf("writes now need all replicas, so they stop whenever a datanode does. To add a replica: metactl table set-replicas %s %d",
			shell.Arg(catalog.Name(table).String()), needed+1)}
	}
	return nil
}

// reserveForChange is reserveThroughput for the options that cmd sets.
func (s *CatalogService) reserveForChange(ctx context.Context, cmd *storagepb.ChangeTable) (done func(uint64), err error) {
	if cmd.Replacement != nil {
		return s.reserveThroughput(ctx, cmd.TableId, cmd.Replacement)
	}
	if slices.ContainsFunc(cmd.Changes, func(c *metasrvpb.TableChange) bool { return c.GetSetOption() != nil }) {
		if change, err := catalog.PlanChange(s.member.View(), cmd); err == nil { // else the command fails too
			return s.reserveThroughput(ctx, change.Table.Id, change.Schema)
		}
	}
	return func(uint64) {}, nil
}

// isVersioned reports whether datanodes follow the schema and the name of a table.
func (s *CatalogService) isVersioned(id metasrv.TableID) bool {
	return catalog.ReplicaSchemaVersionIn(catalog.TableValue(s.member.View(), id)) != 0
}
