package router

import (
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/proto/metasrv/storage/wire"
	"github.com/metasrv/metasrv/raftfsm/state"
)

func newTableResult(r Record) *storagepb.TableResult {
	return &storagepb.TableResult{Table: r.Table, Route: r.Route}
}

// lazyTableResult is a TableResult whose route is decoded lazily. Only the metasrv leader needs the
// decoded route, and only for some commands.
type lazyTableResult struct {
	table *storagepb.TableRecord
	route []byte
}

// TableOnly is a decoding target for callers that need only the table of a TableResult. Decoding
// may skip the route.
type TableOnly struct{ storagepb.TableResult }

// ShareWith copies the result into other, reusing the memory of other's route. It is the fast path
// of state.Result.Decode, and returns false for unsupported message types.
func (r *lazyTableResult) ShareWith(other proto.Message) bool {
	switch to := other.(type) {
	case *TableOnly:
		to.Table = r.table
	case *storagepb.TableResult:
		if to.Route == nil {
			to.Route = &storagepb.RouteRecord{}
		}
		to.Table = r.table
		r.decodeRoute(to.Route)
	default:
		return false
	}
	return true
}

// decodeRoute decodes r.route into route, reusing its memory. It panics on failure, because this
// process encoded the bytes itself.
func (r *lazyTableResult) decodeRoute(route *storagepb.RouteRecord) {
	if err := state.DecodeReusingSlices(r.route, route); err != nil {
		panic(err)
	}
}

// ProtoReflect returns the whole TableResult, with the decoded route.
func (r *lazyTableResult) ProtoReflect() protoreflect.Message {
	full := &storagepb.TableResult{}
	r.ShareWith(full)
	return full.ProtoReflect()
}

// WireSize implements state.EncodedByHand.
func (r *lazyTableResult) WireSize() (int, bool) {
	s := wire.Sizer{}
	s.Message(r.table)
	s.Add(wire.SizeMessage(len(r.route)))
	return s.Size()
}

// AppendWire implements state.EncodedByHand.
func (r *lazyTableResult) AppendWire(b []byte) []byte {
	b = wire.AppendMessage(b, 1, r.table)
	return append(wire.AppendMessageHeader(b, 2, len(r.route)), r.route...)
}
