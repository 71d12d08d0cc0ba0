package tables

import (
	"context"
	"strings"
	"time"

	"golang.org/x/sync/semaphore"
	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/catalog"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
	"github.com/metasrv/metasrv/server/internal/member"
	"github.com/metasrv/metasrv/server/internal/respond"
	"github.com/metasrv/metasrv/server/internal/watch"
)

// Backend is the subset of member.Member that this package uses.
type Backend interface {
	Execute(ctx context.Context, h *metasrvpb.RequestHeader, kind storagepb.CommandKind, command, result proto.Message) (*metasrvpb.ResponseHeader, error)
	NotLeaderError() error
	ReadState(ctx context.Context, h *metasrvpb.RequestHeader) (member.ReadView, error)
	ResultOfEarlierAttempt(ctx context.Context, h *metasrvpb.RequestHeader, refusal error, result proto.Message) (*metasrvpb.ResponseHeader, error)
	Term() *member.Term
	View() state.View
}

// CatalogService implements the Catalog gRPC service on top of package catalog. The table life
// cycle is in package router.
type CatalogService struct {
	metasrvpb.UnimplementedCatalogServer
	member  Backend
	budget  *respond.MemoryBudget
	hub     *watch.Hub
	watches watch.TopicCaches[*metasrvpb.CatalogEvent]
	// columnNames lets guardColumnNames check and execute one change at a time.
	columnNames *semaphore.Weighted
}

// NewCatalog returns the Catalog service.
func NewCatalog(m Backend, budget *respond.MemoryBudget, hub *watch.Hub) *CatalogService {
	return &CatalogService{member: m, budget: budget, hub: hub, columnNames: semaphore.NewWeighted(1)}
}

func (s *CatalogService) CreateCatalog(ctx context.Context, req *metasrvpb.CreateCatalogRequest) (*metasrvpb.CreateCatalogResponse, error) {
	if err := metasrv.ValidateName("catalog_name", req.GetCatalogName()); err != nil {
		return nil, err
	}
	var result storagepb.CatalogRecord
	h, err := s.member.Execute(ctx, req.GetHeader(), storagepb.CommandKind_COMMAND_KIND_CREATE_CATALOG, &storagepb.CreateCatalog{
		Name: req.GetCatalogName(), IfNotExists: req.GetIfNotExists(), WallTimeMs: time.Now().UnixMilli(),
	}, &result)
	if err != nil {
		return nil, err
	}
	return &metasrvpb.CreateCatalogResponse{Header: h, Catalog: catalog.ToCatalogInfo(&result)}, nil
}

func (s *CatalogService) GetCatalog(ctx context.Context, req *metasrvpb.GetCatalogRequest) (*metasrvpb.GetCatalogResponse, error) {
	view, err := s.member.ReadState(ctx, req.GetHeader())
	if err != nil {
		return nil, err
	}
	record, err := catalog.GetCatalog(view, req.GetCatalogName())
	if err != nil {
		return nil, err
	}
	return &metasrvpb.GetCatalogResponse{Header: view.Header(), Catalog: catalog.ToCatalogInfo(record)}, nil
}

func (s *CatalogService) ListCatalogs(ctx context.Context, req *metasrvpb.ListCatalogsRequest) (*metasrvpb.ListCatalogsResponse, error) {
	after, err := respond.ParseNamePageToken(req)
	if err != nil {
		return nil, err
	}
	view, err := s.member.ReadState(ctx, req.GetHeader())
	if err != nil {
		return nil, err
	}
	page := s.budget.NewPage(ctx, req.GetLimit())
	resp := &metasrvpb.ListCatalogsResponse{Header: view.Header()}
	resp.NextPageToken, err = respond.Paginate(page, resp, catalog.CatalogsAfter(view, after),
		func(r *storagepb.CatalogRecord) error { return page.Add(catalog.ToCatalogInfo(r)) },
		func(r *storagepb.CatalogRecord) string { return respond.NamePageToken(r.Name) })
	return resp, err
}

func (s *CatalogService) DropCatalog(ctx context.Context, req *metasrvpb.DropCatalogRequest) (*metasrvpb.DropCatalogResponse, error) {
	if err := metasrv.ValidateName("catalog_name", req.GetCatalogName()); err != nil {
		return nil, err
	}
	h, err := s.member.Execute(ctx, req.GetHeader(), storagepb.CommandKind_COMMAND_KIND_DROP_CATALOG,
		&storagepb.DropCatalog{Name: req.GetCatalogName()}, &storagepb.CatalogRecord{})
	if err != nil {
		return nil, err
	}
	return &metasrvpb.DropCatalogResponse{Header: h}, nil
}

func (s *CatalogService) CreateSchema(ctx context.Context, req *metasrvpb.CreateSchemaRequest) (*metasrvpb.CreateSchemaResponse, error) {
	if err := validateSchemaName(req.GetCatalogName(), req.GetSchemaName()); err != nil {
		return nil, err
	}
	var result storagepb.SchemaRecord
	h, err := s.member.Execute(ctx, req.GetHeader(), storagepb.CommandKind_COMMAND_KIND_CREATE_SCHEMA, &storagepb.CreateSchema{
		CatalogName: req.GetCatalogName(), SchemaName: req.GetSchemaName(), IfNotExists: req.GetIfNotExists(), WallTimeMs: time.Now().UnixMilli(),
	}, &result)
	if err != nil {
		return nil, err
	}
	return &metasrvpb.CreateSchemaResponse{Header: h, Schema: catalog.ToSchemaInfo(&result)}, nil
}

func (s *CatalogService) GetSchema(ctx context.Context, req *metasrvpb.GetSchemaRequest) (*metasrvpb.GetSchemaResponse, error) {
	view, err := s.member.ReadState(ctx, req.GetHeader())
	if err != nil {
		return nil, err
	}
	record, err := catalog.GetSchema(view, req.GetCatalogName(), req.GetSchemaName())
	if err != nil {
		return nil, err
	}
	return &metasrvpb.GetSchemaResponse{Header: view.Header(), Schema: catalog.ToSchemaInfo(record)}, nil
}

func (s *CatalogService) ListSchemas(ctx context.Context, req *metasrvpb.ListSchemasRequest) (*metasrvpb.ListSchemasResponse, error) {
	after, err := respond.ParseNamePageToken(req)
	if err != nil {
		return nil, err
	}
	view, err := s.member.ReadState(ctx, req.GetHeader())
	if err != nil {
		return nil, err
	}
	page := s.budget.NewPage(ctx, req.GetLimit())
	resp := &metasrvpb.ListSchemasResponse{Header: view.Header()}
	catalogName, schemaName, _ := strings.Cut(after, "/")
	resp.NextPageToken, err = respond.Paginate(page, resp, catalog.SchemasAfter(view, req.GetCatalogName(), catalogName, schemaName),
		func(r *storagepb.SchemaRecord) error { return page.Add(catalog.ToSchemaInfo(r)) },
		func(r *storagepb.SchemaRecord) string {
			return respond.NamePageToken(r.CatalogName + "/" + r.SchemaName)
		})
	return resp, err
}

func (s *CatalogService) DropSchema(ctx context.Context, req *metasrvpb.DropSchemaRequest) (*metasrvpb.DropSchemaResponse, error) {
	if err := validateSchemaName(req.GetCatalogName(), req.GetSchemaName()); err != nil {
		return nil, err
	}
	h, err := s.member.Execute(ctx, req.GetHeader(), storagepb.CommandKind_COMMAND_KIND_DROP_SCHEMA,
		&storagepb.DropSchema{CatalogName: req.GetCatalogName(), SchemaName: req.GetSchemaName()}, &storagepb.SchemaRecord{})
	if err != nil {
		return nil, err
	}
	return &metasrvpb.DropSchemaResponse{Header: h}, nil
}

func validateSchemaName(catalogName, schemaName string) error {
	if err := metasrv.ValidateName("catalog_name", catalogName); err != nil {
		return err
	}
	return metasrv.ValidateName("schema_name", schemaName)
}
