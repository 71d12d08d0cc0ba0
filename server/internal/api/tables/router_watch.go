package tables

import (
	"iter"
	"strings"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv/catalog"
	"github.com/metasrv/metasrv/heartbeat"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
	"github.com/metasrv/metasrv/router"
	"github.com/metasrv/metasrv/server/internal/member"
	"github.com/metasrv/metasrv/server/internal/seq"
	"github.com/metasrv/metasrv/server/internal/watch"
)

// Watch streams the changes of routes.
func (s *RouterService) Watch(req *metasrvpb.WatchRoutesRequest, stream grpc.ServerStreamingServer[metasrvpb.WatchRoutesResponse]) error {
	if err := watch.ValidateStartRevision(req.GetStartRevision(), req.GetChangesOnly()); err != nil {
		return err
	}
	t := watch.Topic[metasrvpb.WatchRoutesResponse, routeChange]{
		WantsView: true,
		Ranges:    []watch.KeyRange{watch.PrefixRange(catalog.TablePrefix), watch.PrefixRange(router.RoutePrefix), watch.PrefixRange(heartbeat.NodePrefix)},
		Listings:  &s.watches.Listings,
		ChangeEvents: func(view state.View, r state.Revision) ([]routeChange, error) {
			return s.watches.Cache.Events(view, r, routeChanges)
		},
		EventSize:  routeChange.size,
		NewMessage: newWatchRoutesResponse,
	}
	if !req.GetChangesOnly() {
		t.InitialEvents = initialRoutes
	}
	if req.GetSkipSuperseded() {
		t.Supersedes = changeSameRoute
	}
	return watch.Serve(s.hub, stream, req.GetHeader(), req.GetStartRevision(), t)
}

// changeSameRoute reports whether both revisions update the same route, and nothing else.
func changeSameRoute(next, r state.Revision) bool {
	return len(r.Changes) == 1 && len(next.Changes) == 1 && next.Changes[0].Value != nil &&
		r.Changes[0].Key == next.Changes[0].Key && strings.HasPrefix(r.Changes[0].Key, router.RoutePrefix)
}

// routeChange is a route watch event: either a changed table route or a changed node address.
type routeChange struct {
	router.Change
	readdressedNode *metasrvpb.Peer
}

func (c routeChange) size() int {
	switch {
	case c.Updated != nil:
		return proto.Size(c.Updated.Table) + proto.Size(c.Updated.Route)
	case c.Removed != nil:
		return proto.Size(c.Removed)
	}
	return proto.Size(c.readdressedNode)
}

func initialRoutes(view state.View) iter.Seq2[routeChange, error] {
	return func(yield func(routeChange, error) bool) {
		for record, err := range router.Tables(view) {
			if err == nil && record.Table.GetState() != metasrvpb.TableState_TABLE_STATE_PUBLIC {
				continue
			}
			if !yield(routeChange{Revision: view.Revision(), Updated: &record}, err) {
				return
			}
		}
	}
}

func routeChanges(view state.View, r state.Revision) ([]routeChange, error) {
	changes, err := router.Changes(view, r)
	if err != nil {
		return nil, err
	}
	out := seq.Map(changes, func(c router.Change) routeChange { return routeChange{Change: c} })
	for i := range r.Changes {
		before, after, _, err := heartbeat.DecodeNodeChange(&r.Changes[i])
		if err != nil {
			return nil, err
		}
		if before != nil && after != nil && before.GetPeer().GetAddr() != after.GetPeer().GetAddr() {
			out = append(out, routeChange{Revision: r.Number, readdressedNode: after.GetPeer()})
		}
	}
	return out, nil
}

func newWatchRoutesResponse(view state.View, h *metasrvpb.ResponseHeader, changes []routeChange, resume uint64) *metasrvpb.WatchRoutesResponse {
	b := router.NewBuilder(member.NodeAddressLookup(view))
	resp := &metasrvpb.WatchRoutesResponse{Header: h, Revision: resume}
	for _, c := range changes {
		if c.readdressedNode != nil {
			resp.Events = append(resp.Events, &metasrvpb.RouteEvent{
				Revision: c.Revision, Change: &metasrvpb.RouteEvent_Moved{Moved: c.readdressedNode},
			})
			continue
		}
		resp.Events = append(resp.Events, b.Event(c.Change))
	}
	resp.Peers = b.Peers()
	return resp
}
