// Package routing defines the INVALID_ROUTE error, which a datanode returns for a request with a
// stale or wrong route.
package routing

import (
	"errors"
	"fmt"
	"strconv"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/metasrv/metasrv"
)

// Domain is the ErrorInfo.Domain of all datanode errors.
const Domain = "tsdb"

const invalidRouteReason = "INVALID_ROUTE"

// InvalidRouteError is the INVALID_ROUTE error: the request's route doesn't match the datanode's
// replica. In gRPC, it is a FAILED_PRECONDITION with ErrorInfo.
type InvalidRouteError struct {
	// Message describes how the request's route differs from the replica's state.
	Message string
	Region  metasrv.RegionID
	// These fields describe the datanode's replica of the region. They are 0 if it has none.
	Replica      metasrv.ReplicaID
	LeaderEpoch  uint64
	ConfVersion  uint64
	RouteVersion uint64
}

// Error returns the message with the region.
func (e *InvalidRouteError) Error() string { return fmt.Sprintf("region %s: %s", e.Region, e.Message) }

// GRPCStatus encodes e as a gRPC status, which FromError decodes.
func (e *InvalidRouteError) GRPCStatus() *status.Status {
	s := status.New(codes.FailedPrecondition, e.Error())
	metadata := map[string]string{
		"region_id": strconv.FormatUint(uint64(e.Region), 10),
		"message":   e.Message,
	}
	for key, v := range map[string]uint64{
		"replica_id":    uint64(e.Replica),
		"leader_epoch":  e.LeaderEpoch,
		"conf_version":  e.ConfVersion,
		"route_version": e.RouteVersion,
	} {
		if v != 0 {
			metadata[key] = strconv.FormatUint(v, 10)
		}
	}
	detailed, err := s.WithDetails(&errdetails.ErrorInfo{Reason: invalidRouteReason, Domain: Domain, Metadata: metadata})
	if err != nil {
		return s
	}
	return detailed
}

// FromError extracts an *InvalidRouteError from a wrapped error or a gRPC status, and reports
// whether it found one.
func FromError(err error) (*InvalidRouteError, bool) {
	if e, ok := errors.AsType[*InvalidRouteError](err); ok {
		return e, true
	}
	for _, d := range status.Convert(err).Details() {
		info, ok := d.(*errdetails.ErrorInfo)
		if !ok || info.GetReason() != invalidRouteReason || info.GetDomain() != Domain {
			continue
		}
		number := func(key string) uint64 {
			v, _ := strconv.ParseUint(info.GetMetadata()[key], 10, 64) // 0 if the key is missing
			return v
		}
		return &InvalidRouteError{
			Message: info.GetMetadata()["message"], Region: metasrv.RegionID(number("region_id")),
			Replica: metasrv.ReplicaID(number("replica_id")), LeaderEpoch: number("leader_epoch"),
			ConfVersion: number("conf_version"), RouteVersion: number("route_version"),
		}, true
	}
	return nil, false
}
