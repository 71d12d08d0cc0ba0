package cluster

import (
	"iter"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/heartbeat"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
	"github.com/metasrv/metasrv/server/internal/watch"
)

// WatchNodes streams the registrations of nodes.
func (s *Service) WatchNodes(req *metasrvpb.WatchNodesRequest, stream grpc.ServerStreamingServer[metasrvpb.WatchNodesResponse]) error {
	if err := watch.ValidateStartRevision(req.GetStartRevision(), req.GetChangesOnly()); err != nil {
		return err
	}
	if _, known := metasrvpb.NodeRole_name[int32(req.GetRole())]; !known {
		return metasrv.InvalidArgument("role", "%d is unknown", req.GetRole())
	}
	t := watch.Topic[metasrvpb.WatchNodesResponse, *metasrvpb.NodeEvent]{
		Ranges: []watch.KeyRange{watch.PrefixRange(heartbeat.NodePrefix)},
		ChangeEvents: func(_ state.View, r state.Revision) ([]*metasrvpb.NodeEvent, error) {
			return nodeEvents(r, req.GetRole())
		},
		EventSize: func(e *metasrvpb.NodeEvent) int { return proto.Size(e) },
		NewMessage: func(_ state.View, h *metasrvpb.ResponseHeader, events []*metasrvpb.NodeEvent, resume uint64) *metasrvpb.WatchNodesResponse {
			return &metasrvpb.WatchNodesResponse{Header: h, Events: events, Revision: resume}
		},
	}
	if !req.GetChangesOnly() {
		t.InitialEvents = func(view state.View) iter.Seq2[*metasrvpb.NodeEvent, error] {
			return initialNodeEvents(view, req.GetRole())
		}
	}
	return watch.Serve(s.hub, stream, req.GetHeader(), req.GetStartRevision(), t)
}

func hasRole(record *storagepb.NodeRecord, role metasrvpb.NodeRole) bool {
	return role == metasrvpb.NodeRole_NODE_ROLE_UNSPECIFIED || heartbeat.RoleOf(record) == role
}

func initialNodeEvents(view state.View, role metasrvpb.NodeRole) iter.Seq2[*metasrvpb.NodeEvent, error] {
	return func(yield func(*metasrvpb.NodeEvent, error) bool) {
		for record, err := range heartbeat.EachNode(view) {
			if err != nil {
				yield(nil, err)
				return
			}
			if !hasRole(record, role) {
				continue
			}
			if !yield(&metasrvpb.NodeEvent{Revision: view.Revision(), Change: nodeRegisteredEvent(record)}, nil) {
				return
			}
		}
	}
}

// nodeEvents converts the node changes in r to watch events, filtered by role. A registered node
// never changes its role, so no update moves a node into or out of the filter.
func nodeEvents(r state.Revision, role metasrvpb.NodeRole) ([]*metasrvpb.NodeEvent, error) {
	var events []*metasrvpb.NodeEvent
	for i := range r.Changes {
		before, after, ok, err := heartbeat.DecodeNodeChange(&r.Changes[i])
		switch {
		case err != nil:
			return nil, err
		case !ok, onlyMarksAddressAnnounced(before, after):
		case after != nil && hasRole(after, role):
			events = append(events, &metasrvpb.NodeEvent{Revision: r.Number, Change: nodeRegisteredEvent(after)})
		case after == nil && hasRole(before, role):
			events = append(events, &metasrvpb.NodeEvent{Revision: r.Number, Change: &metasrvpb.NodeEvent_Removed{Removed: nodeFromRecord(before)}})
		}
	}
	return events, nil
}

// onlyMarksAddressAnnounced reports whether a node update only marks the node's address as
// announced. The API doesn't expose that flag, so the update needs no event.
func onlyMarksAddressAnnounced(before, after *storagepb.NodeRecord) bool {
	return heartbeat.HasUnannouncedAddress(before) && after.GetAddressState() == storagepb.AddressState_ADDRESS_STATE_ANNOUNCED
}

func nodeRegisteredEvent(record *storagepb.NodeRecord) *metasrvpb.NodeEvent_Registered {
	return &metasrvpb.NodeEvent_Registered{Registered: nodeFromRecord(record)}
}

// nodeFromRecord converts a node's registration record to its API message.
func nodeFromRecord(record *storagepb.NodeRecord) *metasrvpb.Node {
	return &metasrvpb.Node{
		Peer: record.GetPeer(), Info: record.GetInfo(), Incarnation: record.GetIncarnation(), Legacy: record.GetLegacy(),
	}
}
