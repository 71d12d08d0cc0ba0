package datanode

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strconv"
	"syscall"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/client/datanode/internal/leader"
)

// These errors are returned wrapped. Test for them with errors.Is.
var (
	// ErrNotFound means that the replica is not on this datanode.
	ErrNotFound = errors.New("replica not found")
	// ErrExists means that the datanode has another replica of the region.
	ErrExists = errors.New("region exists")
	// ErrStaleEpoch means that the replica knows a newer epoch or configuration.
	ErrStaleEpoch = errors.New("leader_epoch is too old")
	// ErrLocked means that another process uses the data folder.
	ErrLocked = errors.New("data folder is in use by another process")
	// ErrOtherCluster means that the data folder belongs to another cluster.
	ErrOtherCluster = errors.New("data folder of another cluster")
	// ErrDiskNotWritable means that the disk of the data folder is full, read-only or broken.
	ErrDiskNotWritable = errors.New("the disk takes no writes")
	// ErrDiskFull is an ErrDiskNotWritable. The disk has only the space of the folder's reserve
	// left, which is for instructions and deletions.
	ErrDiskFull = fmt.Errorf("%w: %w", ErrDiskNotWritable, syscall.ENOSPC)
	// ErrStorageFailed means that the files of a replica can't be read or written. Wrap it around
	// such errors of an engine that hides the errno, so that metasrv lets another replica take
	// over.
	ErrStorageFailed = errors.New("storage error")
	// ErrDisconnected is for CatchUp: the connection to the follower was refused or has broken.
	// Writes then wait less for that follower, if the others have them.
	ErrDisconnected = errors.New("no connection")
	// ErrFollowerFailed means that an in-sync follower has not stored a write in time.
	ErrFollowerFailed = leader.ErrFollowerFailed
)

const (
	errorDomain        = "metasrv"
	invalidRouteReason = "INVALID_ROUTE"
)

// InvalidRouteError means that the route of a request is outdated. The caller should read the route
// again, and retry. In gRPC, it is a FAILED_PRECONDITION with the ErrorInfo reason INVALID_ROUTE.
type InvalidRouteError struct {
	// Message describes how the route differs from the replica's state.
	Message string
	Region  metasrv.RegionID
	// These fields describe the datanode's replica of the region. They are 0 if unknown.
	Replica      metasrv.ReplicaID
	LeaderEpoch  uint64
	ConfVersion  uint64
	RouteVersion uint64
	// LostSequence is not 0 if a follower refuses its region leader, because that leader has lost
	// this entry of its own epoch. The leader then resigns.
	LostSequence uint64
}

func (s ReplicaState) invalidRoute(message string) error {
	return &InvalidRouteError{Message: message, Region: s.Region, Replica: s.ID, LeaderEpoch: s.Epoch, ConfVersion: s.ConfVersion}
}

// Error returns the message with the region.
func (e *InvalidRouteError) Error() string { return fmt.Sprintf("region %s: %s", e.Region, e.Message) }

// GRPCStatus encodes e as a gRPC status, which AsInvalidRoute decodes.
func (e *InvalidRouteError) GRPCStatus() *status.Status { return Status(e, errorDomain) }

func (e *InvalidRouteError) numbers() map[string]*uint64 {
	return map[string]*uint64{
		"region_id": (*uint64)(&e.Region), "replica_id": (*uint64)(&e.Replica),
		"leader_epoch": &e.LeaderEpoch, "conf_version": &e.ConfVersion, "route_version": &e.RouteVersion, "lost_sequence": &e.LostSequence,
	}
}

// AsInvalidRoute finds an InvalidRouteError in a wrapped error or a gRPC status.
func AsInvalidRoute(err error) (*InvalidRouteError, bool) {
	if e, ok := errors.AsType[*InvalidRouteError](err); ok {
		return e, true
	}
	for _, d := range status.Convert(err).Details() {
		if info, ok := d.(*errdetails.ErrorInfo); ok && info.GetReason() == invalidRouteReason {
			e := &InvalidRouteError{Message: info.GetMetadata()["message"]}
			for key, number := range e.numbers() {
				*number, _ = strconv.ParseUint(info.GetMetadata()[key], 10, 64) // 0 if the key is missing
			}
			return e, true
		}
	}
	return nil, false
}

var codeOfKind = map[metasrv.Kind]codes.Code{
	metasrv.KindInvalidArgument:    codes.InvalidArgument,
	metasrv.KindNotFound:           codes.NotFound,
	metasrv.KindAlreadyExists:      codes.AlreadyExists,
	metasrv.KindFailedPrecondition: codes.FailedPrecondition,
	metasrv.KindUnavailable:        codes.Unavailable,
	metasrv.KindResourceExhausted:  codes.ResourceExhausted,
}

var sentinelStatuses = []struct {
	err    error
	code   codes.Code
	reason string
}{
	{ErrExists, codes.AlreadyExists, "REGION_ALREADY_EXISTS"},
	{ErrNotFound, codes.NotFound, "REPLICA_NOT_FOUND"},
	{ErrStaleEpoch, codes.FailedPrecondition, "STALE_EPOCH"},
	{context.Canceled, codes.Canceled, "CANCELED"},
	{context.DeadlineExceeded, codes.DeadlineExceeded, "DEADLINE_EXCEEDED"},
}

// ToGRPC converts an error for a gRPC handler, with the domain "metasrv". It returns nil for nil.
func ToGRPC(err error) error {
	if err == nil {
		return nil
	}
	return Status(err, errorDomain).Err()
}

// Status converts err to a gRPC status with an ErrorInfo of the given domain. An unknown error,
// such as a full disk, becomes UNAVAILABLE, because the request may succeed later or on another
// node.
func Status(err error, domain string) *status.Status {
	with := func(code codes.Code, reason string, metadata map[string]string) *status.Status {
		s := status.New(code, err.Error())
		detailed, _ := s.WithDetails(&errdetails.ErrorInfo{Reason: reason, Domain: domain, Metadata: metadata})
		return cmp.Or(detailed, s)
	}
	if e, ok := errors.AsType[*InvalidRouteError](err); ok {
		fields := map[string]string{"message": e.Message}
		for key, number := range e.numbers() {
			if *number != 0 {
				fields[key] = strconv.FormatUint(*number, 10)
			}
		}
		return with(codes.FailedPrecondition, invalidRouteReason, fields)
	}
	if e, ok := errors.AsType[*client.ThrottledError](err); ok {
		return e.GRPCStatus()
	}
	if e, ok := errors.AsType[*metasrv.Error](err); ok {
		return with(cmp.Or(codeOfKind[e.Kind], codes.Internal), e.Reason, nil)
	}
	for _, row := range sentinelStatuses {
		if errors.Is(err, row.err) {
			return with(row.code, row.reason, nil)
		}
	}
	if s, ok := status.FromError(err); ok {
		return s
	}
	return with(codes.Unavailable, "STORAGE_FAILED", nil)
}
