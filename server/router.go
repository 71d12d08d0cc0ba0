package server

import (
	"context"
	"errors"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/catalog"
	"github.com/metasrv/metasrv/heartbeat"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/router"
	"github.com/metasrv/metasrv/server/internal/member"
)

const (
	// maxPlans limits how often the placement of a table is planned. A plan fails if a chosen node
	// registers again before the table is created.
	maxPlans = 4
)

// routerService implements the Router service with packages router and scheduler. Watch is in
// router_watch.go.
type routerService struct {
	metasrvpb.UnimplementedRouterServer
	*services
	// early is set for callers of the early public protocol. That protocol has no commit, so their
	// tables are PUBLIC at once.
	early bool
}

// Create gets a plan for a table, and reserves everything in one command. The response is made from
// the command's result. If the request is a retry, that is the result of the first attempt.
func (s routerService) Create(ctx context.Context, req *metasrvpb.CreateRequest) (*metasrvpb.RouteResponse, error) {
	t := s.member.Term()
	if t == nil {
		return nil, s.member.NotLeaderError()
	}
	if err := t.Restore.AwaitNames(ctx); err != nil {
		return nil, err
	}
	// The response copies all it needs from the route, so the record can be reused.
	blank, _ := s.blankRoutes.Get().(*storagepb.RouteRecord)
	if blank == nil {
		blank = &storagepb.RouteRecord{}
	}
	defer s.blankRoutes.Put(blank)
	for plans := 1; ; plans++ {
		view := s.member.View()
		result := storagepb.TableResult{Route: blank}
		command, done, err := t.Creations.Plan(ctx, view, req, s.early)
		if err != nil {
			h, err := s.member.ResultOfRetry(ctx, req.GetHeader(), err, &result)
			if err != nil {
				return nil, err
			}
			return s.created(h, t, &result), nil
		}
		h, err := s.member.Execute(ctx, req.GetHeader(), storagepb.CommandKind_COMMAND_KIND_CREATE_TABLE, command, &result)
		done(h.GetRevision())
		// This error is about the plan and not the request. It is not remembered under the
		// request's id, so the same request can try another plan.
		if errors.Is(err, metasrv.ErrStaleIncarnation) && plans < maxPlans {
			continue
		}
		if err != nil {
			return nil, err
		}
		return s.created(h, t, &result), nil
	}
}

// created returns the response to a creation.
func (s routerService) created(h *metasrvpb.ResponseHeader, t *member.Term, result *storagepb.TableResult) *metasrvpb.RouteResponse {
	resp := &metasrvpb.RouteResponse{Header: h}
	record := router.Record{Table: result.GetTable(), Route: result.GetRoute()}
	// The route is encoded already. Unknown fields are sent unchanged, as in Route.
	resp.ProtoReflect().SetUnknown(s.routes.EncodeCreation(s.member.View(), record, t.Now()))
	return resp
}

// routeCacheBytes limits the cache of encoded routes, in bytes.
const routeCacheBytes = 64 << 20

func newEncoder() *router.Encoder {
	return router.NewEncoder(router.NodeRecords{Value: heartbeat.Value, Address: heartbeat.Address}, routeCacheBytes)
}

// Route returns the routes of tables. Each version of a route is encoded once and then cached.
func (s routerService) Route(ctx context.Context, req *metasrvpb.RouteRequest) (*metasrvpb.RouteResponse, error) {
	view, err := s.member.ReadState(ctx, req.GetHeader())
	if err != nil {
		return nil, err
	}
	size := s.answers.NewPage(ctx, 0)
	defer size.Close()
	size.Advice = "ask for the routes of fewer tables at a time"
	routes, err := s.routes.EncodeWithin(ctx, view.View, req.GetTableNames(), req.GetTableIds(), size.Reserve)
	if err != nil {
		return nil, err
	}
	resp := &metasrvpb.RouteResponse{Header: view.Header()}
	size.AttachEncoded(resp, routes)
	return resp, nil
}

func (s routerService) Delete(ctx context.Context, req *metasrvpb.DeleteRequest) (*metasrvpb.RouteResponse, error) {
	if err := catalog.NameOf(req.GetTableName()).Validate(); err != nil {
		return nil, inField("table_name", err)
	}
	var result storagepb.TableResult
	h, err := s.member.Execute(ctx, req.GetHeader(), storagepb.CommandKind_COMMAND_KIND_DROP_TABLE,
		&storagepb.DropTable{Name: req.GetTableName()}, &result)
	if err != nil {
		return nil, err
	}
	b := router.NewBuilder(member.NodeAddresses(s.member.View()))
	route := b.Add(router.Record{Table: result.GetTable(), Route: result.GetRoute()})
	return &metasrvpb.RouteResponse{Header: h, Peers: b.Peers(), TableRoutes: []*metasrvpb.TableRoute{route}}, nil
}

// inField prefixes the field in an error with the field of the enclosing message.
func inField(field string, err error) error {
	e, ok := errors.AsType[*metasrv.Error](err)
	if !ok || e.Field == "" {
		return err
	}
	c := *e
	c.Field = field + "." + e.Field
	return &c
}
