package datanode

import (
	"context"
	"errors"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/examples/tsdb/routing"
	"github.com/metasrv/metasrv/examples/tsdb/store"
)

// grpcCodeByErrorKind maps the error kinds of the root package to gRPC status codes.
var grpcCodeByErrorKind = map[metasrv.Kind]codes.Code{
	metasrv.KindInternal:           codes.Internal,
	metasrv.KindInvalidArgument:    codes.InvalidArgument,
	metasrv.KindNotFound:           codes.NotFound,
	metasrv.KindAlreadyExists:      codes.AlreadyExists,
	metasrv.KindFailedPrecondition: codes.FailedPrecondition,
	metasrv.KindUnavailable:        codes.Unavailable,
	metasrv.KindResourceExhausted:  codes.ResourceExhausted,
}

// storeErrorStatuses maps store errors to gRPC status codes and reasons. ErrNotFound and
// ErrStaleEpoch rarely reach this table, because callers usually convert them to INVALID_ROUTE
// first.
var storeErrorStatuses = []struct {
	err    error
	code   codes.Code
	reason string
}{
	{store.ErrExists, codes.AlreadyExists, "REGION_ALREADY_EXISTS"},
	{store.ErrDamaged, codes.DataLoss, "REPLICA_DAMAGED"},
	{store.ErrFormat, codes.FailedPrecondition, "REPLICA_FORMAT"},
	{store.ErrDiverged, codes.FailedPrecondition, "DIVERGED"},
	{store.ErrNotFound, codes.NotFound, "REPLICA_NOT_FOUND"},
	{store.ErrStaleEpoch, codes.FailedPrecondition, "STALE_EPOCH"},
	{context.Canceled, codes.Canceled, "CANCELED"},
	{context.DeadlineExceeded, codes.DeadlineExceeded, "DEADLINE_EXCEEDED"},
}

// toStatus converts err to a gRPC status with ErrorInfo. An unrecognized error, such as a full
// disk, becomes UNAVAILABLE, because the request may succeed later or on another node.
func toStatus(err error) error {
	if err == nil {
		return nil
	}
	if invalid, ok := errors.AsType[*routing.InvalidRouteError](err); ok {
		return invalid.GRPCStatus().Err()
	}
	if e, ok := errors.AsType[*metasrv.Error](err); ok {
		code, known := grpcCodeByErrorKind[e.Kind]
		if !known {
			code = codes.Internal
		}
		return statusErrorWithReason(status.New(code, err.Error()), e.Reason)
	}
	for _, row := range storeErrorStatuses {
		if errors.Is(err, row.err) {
			return statusErrorWithReason(status.New(row.code, err.Error()), row.reason)
		}
	}
	if s, ok := status.FromError(err); ok {
		return s.Err()
	}
	return statusErrorWithReason(status.New(codes.Unavailable, err.Error()), "STORAGE_FAILED")
}

func statusErrorWithReason(s *status.Status, reason string) error {
	with, err := s.WithDetails(&errdetails.ErrorInfo{Reason: reason, Domain: routing.Domain})
	if err != nil {
		return s.Err()
	}
	return with.Err()
}
