package client

import (
	"slices"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/metasrv/metasrv/internal/rpcspec"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// retryPolicy determines how an RPC may be retried.
type retryPolicy = metasrvpb.MethodSpec_Retry

const (
	// retryIfNotExecuted retries an RPC only if it certainly was not executed. It is the policy for
	// RPCs that are unknown to this client version.
	retryIfNotExecuted = metasrvpb.MethodSpec_RETRY_UNSPECIFIED
	// retryRead applies to read-only RPCs, which are always safe to retry.
	retryRead = metasrvpb.MethodSpec_RETRY_READ
	// retryWithRequestID applies to writes that the cluster deduplicates by a request id, which the
	// client sets.
	retryWithRequestID = metasrvpb.MethodSpec_RETRY_WITH_REQUEST_ID
	// retryIdempotent applies to idempotent writes, which are retried without a request id.
	retryIdempotent = metasrvpb.MethodSpec_RETRY_IDEMPOTENT
)

// routingPolicyOf selects the member that a call asks first.
func (c *Client) routingPolicyOf(method string, kind retryPolicy, request proto.Message) routingPolicy {
	stale := isStaleRead(request)
	switch {
	case !stale && (kind != retryRead || rpcspec.Of(method).IsLeaderRead() || c.cfg.ReadFrom == ReadFromLeader):
		return targetLeader
	case c.cfg.ReadFrom == ReadFromNearest:
		return targetNearest
	}
	return targetRoundRobin
}

// retryPolicyOf returns the retry policy for the given method and request.
//
// Plain puts and deletes count as idempotent and get no request id. However, a retry after a lost
// response can overwrite another client's newer write. To prevent this, callers use Once or a
// conditional transaction.
func retryPolicyOf(method string, request proto.Message, opts []grpc.CallOption) retryPolicy {
	kind := rpcspec.Of(method).Retry
	if kind != retryWithRequestID || headerOf(request).GetRequestId() != nil || slices.ContainsFunc(opts, isOnceOption) {
		return kind
	}
	switch r := request.(type) {
	case *metasrvpb.LockRequest:
		if r.GetHolder() != 0 { // a holder is queued at most once per lock
			return retryIdempotent
		}
	case *metasrvpb.PutRequest:
		if !r.GetPrevKv() {
			return retryIdempotent
		}
	case *metasrvpb.BatchPutRequest:
		if !r.GetPrevKv() {
			return retryIdempotent
		}
	case *metasrvpb.BatchDeleteRequest:
		if !r.GetPrevKv() {
			return retryIdempotent
		}
	case *metasrvpb.ReportDecisionRequest: // a repeated report changes nothing
		return retryIdempotent
	case *metasrvpb.TxnRequest:
		if isReadOnlyTxn(r) {
			return retryRead
		}
	}
	return kind
}

// isReadOnlyTxn reports whether a transaction has no writes.
func isReadOnlyTxn(r *metasrvpb.TxnRequest) bool {
	for _, list := range [][]*metasrvpb.TxnOp{r.GetSuccess(), r.GetFailure()} {
		for _, op := range list {
			if op.GetRange() == nil {
				return false
			}
		}
	}
	return true
}

// Once returns a call option for Store.Put, BatchPut and BatchDelete. It makes the write execute at
// most once, even if the response is lost. The deduplication costs the cluster two extra records.
func Once() grpc.CallOption { return onceOption{} }

type onceOption struct{ grpc.EmptyCallOption }

func isOnceOption(o grpc.CallOption) bool {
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

// isStaleRead reports whether m requests a stale read, which any member may serve.
func isStaleRead(m proto.Message) bool {
	return headerOf(m).GetReadLevel() == metasrvpb.ReadLevel_READ_LEVEL_STALE
}

// cloneWithHeader returns a shallow copy of m and the copy's request header, which is safe to
// modify. If m's type has no header, it returns m and nil.
func cloneWithHeader(m proto.Message) (proto.Message, *metasrvpb.RequestHeader) {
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
