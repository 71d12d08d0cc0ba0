package client

import (
	"slices"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/metasrv/metasrv/internal/rpcspec"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// methodKind says how an RPC may be retried.
type methodKind = metasrvpb.MethodSpec_Retry

const (
	// once: the RPC is unknown to this version. It is retried only if it certainly was not
	// executed.
	once = metasrvpb.MethodSpec_RETRY_UNSPECIFIED
	// read: executing the RPC twice changes nothing.
	read = metasrvpb.MethodSpec_RETRY_READ
	// write: the RPC is executed at most once, under a request id that the client sets.
	write = metasrvpb.MethodSpec_RETRY_WITH_REQUEST_ID
	// repeatable: a write that can be executed twice without harm, so it gets no request id.
	repeatable = metasrvpb.MethodSpec_RETRY_IDEMPOTENT
)

// firstTargetOf selects the member that a call asks first.
func (c *Client) firstTargetOf(method string, kind methodKind, request proto.Message) firstTarget {
	stale := isStale(request)
	switch {
	case !stale && (kind != read || rpcspec.Of(method).IsLeaderRead() || c.cfg.ReadFrom == ReadFromLeader):
		return firstLeader
	case c.cfg.ReadFrom == ReadFromNearest:
		return firstNearest
	}
	return firstRoundRobin
}

// methodKindOf returns how a request may be retried. For some RPCs this depends on the request.
//
// Writing the same value again changes nothing, so such a write needs no request id. But if its
// response is lost and the client repeats it, other clients may see this value, then a later value,
// and then this value again. To exclude that, callers use Once or a transaction with a comparison.
func methodKindOf(method string, request proto.Message, opts []grpc.CallOption) methodKind {
	kind := rpcspec.Of(method).Retry
	if kind != write || headerOf(request).GetRequestId() != nil || slices.ContainsFunc(opts, isOnce) {
		return kind
	}
	switch r := request.(type) {
	case *metasrvpb.LockRequest:
		if r.GetHolder() != 0 { // a second request creates no second claim
			return repeatable
		}
	case *metasrvpb.PutRequest:
		if !r.GetPrevKv() {
			return repeatable
		}
	case *metasrvpb.BatchPutRequest:
		if !r.GetPrevKv() {
			return repeatable
		}
	case *metasrvpb.BatchDeleteRequest:
		if !r.GetPrevKv() {
			return repeatable
		}
	case *metasrvpb.ReportDecisionRequest: // a repeated report changes nothing
		return repeatable
	case *metasrvpb.TxnRequest:
		if readsOnly(r) {
			return read
		}
	}
	return kind
}

// readsOnly reports whether a transaction has no writes.
func readsOnly(r *metasrvpb.TxnRequest) bool {
	for _, list := range [][]*metasrvpb.TxnOp{r.GetSuccess(), r.GetFailure()} {
		for _, op := range list {
			if op.GetRange() == nil {
				return false
			}
		}
	}
	return true
}

// Once returns a call option for Store.Put, BatchPut and BatchDelete. With it, the write is
// executed at most once, even if its response is lost. This costs the cluster two more records.
func Once() grpc.CallOption { return onceOption{} }

type onceOption struct{ grpc.EmptyCallOption }

func isOnce(o grpc.CallOption) bool {
	_, ok := o.(onceOption)
	return ok
}

const headerField = protoreflect.Name("header")

// headerOf returns the request header of m, nil if m has none.
func headerOf(m proto.Message) *metasrvpb.RequestHeader {
	r := m.ProtoReflect()
	fd := r.Descriptor().Fields().ByName(headerField)
	if fd == nil || !r.Has(fd) {
		return nil
	}
	header, _ := r.Get(fd).Message().Interface().(*metasrvpb.RequestHeader)
	return header
}

// isStale reports whether any member may serve the request.
func isStale(m proto.Message) bool {
	return headerOf(m).GetReadLevel() == metasrvpb.ReadLevel_READ_LEVEL_STALE
}

// withHeader returns a copy of m with its own request header, and that header. The copy shares all
// other fields with m. m does not change. The header is nil if messages of this type have none.
func withHeader(m proto.Message) (proto.Message, *metasrvpb.RequestHeader) {
	src := m.ProtoReflect()
	fd := src.Descriptor().Fields().ByName(headerField)
	if fd == nil || fd.Message() == nil ||
		fd.Message().FullName() != (*metasrvpb.RequestHeader)(nil).ProtoReflect().Descriptor().FullName() {
		return m, nil
	}
	header := &metasrvpb.RequestHeader{}
	if h := headerOf(m); h != nil {
		header = proto.CloneOf(h)
	}
	dst := src.New()
	src.Range(func(f protoreflect.FieldDescriptor, v protoreflect.Value) bool {
		dst.Set(f, v)
		return true
	})
	dst.SetUnknown(src.GetUnknown())
	dst.Set(fd, protoreflect.ValueOfMessage(header.ProtoReflect()))
	return dst.Interface(), header
}
