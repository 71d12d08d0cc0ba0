package datanode

import (
	"errors"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	kit "github.com/metasrv/metasrv/client/datanode"
	"github.com/metasrv/metasrv/examples/tsdb/routing"
	"github.com/metasrv/metasrv/examples/tsdb/store"
)

// toStatus converts err to a gRPC status with ErrorInfo.
func toStatus(err error) error {
	switch {
	case errors.Is(err, store.ErrExists): // also if the existing replica is damaged
	case errors.Is(err, store.ErrDamaged):
		return statusErrorWithReason(status.New(codes.DataLoss, err.Error()), "REPLICA_DAMAGED")
	case errors.Is(err, store.ErrFormat):
		return statusErrorWithReason(status.New(codes.FailedPrecondition, err.Error()), "REPLICA_FORMAT")
	case errors.Is(err, store.ErrDiverged):
		return statusErrorWithReason(status.New(codes.FailedPrecondition, err.Error()), "DIVERGED")
	}
	return kit.Status(err, routing.Domain).Err()
}

// withRouteVersion adds the route version of r, which may be nil, to an INVALID_ROUTE error.
func withRouteVersion(err error, r *store.Replica) error {
	if e, ok := errors.AsType[*kit.InvalidRouteError](err); ok && r != nil && e.Replica == r.ID() {
		with := *e
		with.RouteVersion = minRouteVersion(r)
		return &with
	}
	return err
}

func statusErrorWithReason(s *status.Status, reason string) error {
	with, err := s.WithDetails(&errdetails.ErrorInfo{Reason: reason, Domain: routing.Domain})
	if err != nil {
		return s.Err()
	}
	return with.Err()
}
