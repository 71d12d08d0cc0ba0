// Package routing defines the INVALID_ROUTE error, which a datanode returns for a request with a
// stale or wrong route.
package routing

import (
	"google.golang.org/grpc/status"

	"github.com/metasrv/metasrv/client/datanode"
)

// Domain is the ErrorInfo.Domain of all datanode errors.
const Domain = "tsdb"

// InvalidRouteError is the INVALID_ROUTE error of package client/datanode, in this Domain.
type InvalidRouteError datanode.InvalidRouteError

// Error returns the message with the region.
func (e *InvalidRouteError) Error() string { return e.Unwrap().Error() }

// Unwrap returns e as a *datanode.InvalidRouteError.
func (e *InvalidRouteError) Unwrap() error { return (*datanode.InvalidRouteError)(e) }

// GRPCStatus encodes e as a gRPC status, which FromError decodes.
func (e *InvalidRouteError) GRPCStatus() *status.Status { return datanode.Status(e, Domain) }

// FromError extracts an *InvalidRouteError from a wrapped error or a gRPC status, and reports
// whether it found one.
func FromError(err error) (*InvalidRouteError, bool) {
	e, ok := datanode.AsInvalidRoute(err)
	return (*InvalidRouteError)(e), ok
}
