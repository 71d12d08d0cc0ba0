package tables

import (
	"cmp"
	"context"
	"errors"

	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/catalog"
	"github.com/metasrv/metasrv/heartbeat"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/router"
	"github.com/metasrv/metasrv/server/internal/admit"
	"github.com/metasrv/metasrv/server/internal/member"
	"github.com/metasrv/metasrv/server/internal/respond"
	"github.com/metasrv/metasrv/server/internal/watch"
)

const (
	// maxPlacementAttempts is the maximum number of placement attempts per table creation. An
	// attempt fails if a chosen node re-registers before the table is created.
	maxPlacementAttempts = 4
)

// RouterService implements the Router gRPC service, which creates and drops tables and serves their
// routes.
type RouterService struct {
	metasrvpb.UnimplementedRouterServer
	member  Backend
	budget  *respond.MemoryBudget
	hub     *watch.Hub
	watches watch.TopicCaches[routeChange]
	// routes caches the encoded routes of tables.
	routes *router.Encoder
}

// NewRouter returns the Router service.
func NewRouter(m Backend, budget *respond.MemoryBudget, hub *watch.Hub) *RouterService {
	return &RouterService{member: m, budget: budget, hub: hub, routes: newRouteEncoder()}
}

// Create plans the placement of a new table, and stores the table and its route in one command. A
// retried request gets the result of its first attempt.
func (s *RouterService) Create(ctx context.Context, req *metasrvpb.CreateRequest) (*metasrvpb.RouteResponse, error) {
	return s.create(ctx, req, false)
}

// CreatePublic is like Create, but makes the table visible immediately. It is for protocols that
// have no commit step.
func (s *RouterService) CreatePublic(ctx context.Context, req *metasrvpb.CreateRequest) (*metasrvpb.RouteResponse, error) {
	return s.create(ctx, req, true)
}

func (s *RouterService) create(ctx context.Context, req *metasrvpb.CreateRequest, public bool) (*metasrvpb.RouteResponse, error) {
	plan := func(t *member.Term) (proto.Message, func(uint64), error) {
		return t.Creations.Plan(ctx, s.member.View(), req, public)
	}
	return s.reserve(ctx, req.GetHeader(), storagepb.CommandKind_COMMAND_KIND_CREATE_TABLE, plan)
}

// planFunc places a new table, and returns the command that reserves it. See creation.Loop.Plan for
// done.
type planFunc func(*member.Term) (command proto.Message, done func(revision uint64), err error)

// reserve executes the command of plan, which has the given kind. It returns the new table's route.
func (s *RouterService) reserve(
	ctx context.Context, header *metasrvpb.RequestHeader, kind storagepb.CommandKind, plan planFunc,
) (*metasrvpb.RouteResponse, error) {
	t := s.member.Term()
	if t == nil {
		return nil, s.member.NotLeaderError()
	}
	if err := t.Restore.AwaitTableAdoption(ctx); err != nil {
		return nil, err
	}
	for plans := 1; ; plans++ {
		if err := admit.Yield(ctx); err != nil { // a placement looks at all nodes
			return nil, err
		}
		var result storagepb.TableResult
		command, done, err := plan(t)
		admit.ReleaseCPU(ctx)
		if err != nil {
			h, err := s.member.ResultOfEarlierAttempt(ctx, header, err, &result)
			if err != nil {
				return nil, err
			}
			return s.createResponse(h, t, &result), nil
		}
		h, err := s.member.Execute(ctx, header, kind, command, &result)
		done(h.GetRevision())
		// A chosen node has re-registered, so plan again. Reusing the request id is safe, because
		// the deduplication cache doesn't store this error.
		if errors.Is(err, metasrv.ErrStaleIncarnation) && plans < maxPlacementAttempts {
			continue
		}
		if err != nil {
			return nil, err
		}
		return s.createResponse(h, t, &result), nil
	}
}

// createResponse builds the response of Create from the command's result.
func (s *RouterService) createResponse(h *metasrvpb.ResponseHeader, t *member.Term, result *storagepb.TableResult) *metasrvpb.RouteResponse {
	b := router.NewBuilder(member.NodeAddressLookup(s.member.View()))
	route := b.AddCreation(router.Record{Table: result.GetTable(), Route: result.GetRoute()}, t.Now())
	return &metasrvpb.RouteResponse{Header: h, Peers: b.Peers(), TableRoutes: []*metasrvpb.TableRoute{route}}
}

// routeCacheBytes limits the cache of encoded routes, in bytes.
const routeCacheBytes = 64 << 20

func newRouteEncoder() *router.Encoder {
	return router.NewEncoder(router.NodeRecords{Value: heartbeat.EncodedNode, Address: heartbeat.Address}, routeCacheBytes)
}

// Route returns the routes of tables. Each version of a route is encoded once and then cached.
func (s *RouterService) Route(ctx context.Context, req *metasrvpb.RouteRequest) (*metasrvpb.RouteResponse, error) {
	view, err := s.member.ReadState(ctx, req.GetHeader())
	if err != nil {
		return nil, err
	}
	page := s.budget.NewPage(ctx, 0)
	defer page.Close()
	page.TooLargeHint = "ask for the routes of fewer tables at a time"
	routes, err := s.routes.EncodeWithin(ctx, view.View, req.GetTableNames(), req.GetTableIds(), func(size int) error {
		return cmp.Or(page.CheckContext(), page.Reserve(size))
	})
	if err != nil {
		return nil, err
	}
	resp := &metasrvpb.RouteResponse{Header: view.Header()}
	page.AttachEncoded(resp, routes)
	return resp, nil
}

func (s *RouterService) Delete(ctx context.Context, req *metasrvpb.DeleteRequest) (*metasrvpb.RouteResponse, error) {
	if err := catalog.NameOf(req.GetTableName()).Validate(); err != nil {
		return nil, withFieldPrefix("table_name", err)
	}
	var result storagepb.TableResult
	h, err := s.drop(ctx, req, &result)
	if err != nil {
		return nil, err
	}
	b := router.NewBuilder(member.NodeAddressLookup(s.member.View()))
	route := b.Add(router.Record{Table: result.GetTable(), Route: result.GetRoute()})
	return &metasrvpb.RouteResponse{Header: h, Peers: b.Peers(), TableRoutes: []*metasrvpb.TableRoute{route}}, nil
}

// withFieldPrefix prepends field to the field path of a validation error. Other errors are returned
// unchanged.
func withFieldPrefix(field string, err error) error {
	e, ok := errors.AsType[*metasrv.Error](err)
	if !ok || e.Field == "" {
		return err
	}
	c := *e
	c.Field = field + "." + e.Field
	return &c
}
