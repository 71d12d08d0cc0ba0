package greptime

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/catalog"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/server/internal/admit"
	"github.com/metasrv/metasrv/server/internal/api/tables"
	"github.com/metasrv/metasrv/server/internal/respond"
)

// routerService adapts the Router service to GreptimeDB frontends. They create only the leader
// replica of each region, and expect region ids to be per-table numbers. They keep catalogs and
// schemas in the key-value store.
type routerService struct {
	Router
	catalog metasrvpb.CatalogServer
	member  Member
	budget  *respond.MemoryBudget
}

// Create creates a table with one replica per region. It also creates a missing catalog or schema.
func (s routerService) Create(ctx context.Context, req *metasrvpb.CreateRequest) (*metasrvpb.RouteResponse, error) {
	req.Replicas = 1
	resp, err := s.CreatePublic(ctx, req)
	if errors.Is(err, metasrv.ErrCatalogNotFound) || errors.Is(err, metasrv.ErrSchemaNotFound) {
		if err := s.createSchema(ctx, req.GetTableName()); err != nil {
			return nil, err
		}
		resp, err = s.CreatePublic(ctx, req)
	}
	return s.convertResponse(ctx, resp, err)
}

func (s routerService) createSchema(ctx context.Context, name *metasrvpb.TableName) error {
	c := s.catalog
	_, err := c.CreateCatalog(ctx, &metasrvpb.CreateCatalogRequest{CatalogName: name.GetCatalogName(), IfNotExists: true})
	if err != nil {
		return err
	}
	_, err = c.CreateSchema(ctx, &metasrvpb.CreateSchemaRequest{
		CatalogName: name.GetCatalogName(), SchemaName: name.GetSchemaName(), IfNotExists: true,
	})
	return err
}

// Route returns the routes of the requested tables, skipping names that don't exist.
func (s routerService) Route(ctx context.Context, req *metasrvpb.RouteRequest) (*metasrvpb.RouteResponse, error) {
	view, err := s.member.ReadState(ctx, req.GetHeader())
	if err != nil {
		return nil, err
	}
	if len(req.GetTableNames()) > respond.MaxCheapItems {
		if err := admit.Yield(ctx); err != nil {
			return nil, err
		}
	}
	req.TableNames = slices.DeleteFunc(req.GetTableNames(), func(name *metasrvpb.TableName) bool {
		id, _, exists := catalog.NamedTable(view, catalog.NameOf(name))
		return !exists || !tables.IsTablePublic(view, id)
	})
	admit.ReleaseCPU(ctx)
	if len(req.GetTableNames())+len(req.GetTableIds()) == 0 {
		return &metasrvpb.RouteResponse{Header: view.Header()}, nil
	}
	resp, err := s.Router.Route(ctx, req)
	return s.convertResponse(ctx, resp, err)
}

// Delete implements metasrvpb.RouterServer.
func (s routerService) Delete(ctx context.Context, req *metasrvpb.DeleteRequest) (*metasrvpb.RouteResponse, error) {
	// The drop is final: metasrv can't keep these frontends from deleting the regions
	resp, err := s.Router.Delete(ctx, &metasrvpb.DeleteRequest{Header: req.GetHeader(), TableName: req.GetTableName(), Purge: true})
	return s.convertResponse(ctx, resp, err)
}

// convertResponse rewrites the routes in resp to the GreptimeDB format.
func (s routerService) convertResponse(ctx context.Context, resp *metasrvpb.RouteResponse, err error) (*metasrvpb.RouteResponse, error) {
	if err != nil {
		return nil, err
	}
	convertRoutes(resp)
	encoded, err := convertEncodedRoutes(ctx, resp.ProtoReflect().GetUnknown())
	if err != nil || len(encoded) <= respond.ZeroCopyThresholdBytes { // gRPC won't free this buffer, so release its budget here
		s.budget.ReleaseUnsent(resp)
	}
	if err != nil {
		return nil, fmt.Errorf("convert routes for the GreptimeDB protocol: %w", err)
	}
	resp.ProtoReflect().SetUnknown(encoded)
	return resp, nil
}

// convertEncodedRoutes applies convertRoutes to an encoded RouteResponse. It decodes one route at a
// time, because a decoded route is ten times larger.
//
// The result overwrites the input buffer, because the response memory budget identifies the
// response by that buffer. Overwriting is safe, since a converted route never grows.
func convertEncodedRoutes(ctx context.Context, encoded []byte) ([]byte, error) {
	converted := encoded[:0]
	for read, items := 0, 0; read < len(encoded); items++ {
		if items > respond.MaxCheapItems {
			if err := admit.Yield(ctx); err != nil {
				return nil, err
			}
		}
		_, _, size := protowire.ConsumeField(encoded[read:])
		if size < 0 {
			return nil, protowire.ParseError(size)
		}
		var part metasrvpb.RouteResponse // gets one peer or one route
		err := proto.Unmarshal(encoded[read:read+size], &part)
		if err != nil {
			return nil, err
		}
		convertRoutes(&part)
		if converted, err = (proto.MarshalOptions{}).MarshalAppend(converted, &part); err != nil {
			return nil, err
		}
		if read += size; len(converted) > read {
			return nil, errors.New("a route has grown")
		}
	}
	return converted, nil
}

// convertRoutes replaces global region ids with per-table region numbers, and removes the
// followers.
func convertRoutes(resp *metasrvpb.RouteResponse) {
	for _, table := range resp.GetTableRoutes() {
		for _, r := range table.GetRegionRoutes() {
			if r.GetRegion() != nil {
				r.Region.Id = uint64(metasrv.RegionID(r.GetRegion().GetId()).Number())
			}
			r.FollowerPeerIndexes = nil
		}
	}
}
