package greptime

import (
	"context"
	"time"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// defaultLockTTL is the TTL of a lock if the GreptimeDB client specifies none.
const defaultLockTTL = 10 * time.Second

// lockService is the Lock service for clients of the GreptimeDB protocol.
type lockService struct{ metasrvpb.LockServer }

// Lock implements metasrvpb.LockServer.
func (s lockService) Lock(ctx context.Context, req *metasrvpb.LockRequest) (*metasrvpb.LockResponse, error) {
	if req.GetExpireSecs() == 0 {
		req.ExpireSecs = int64(defaultLockTTL.Seconds())
	}
	return s.LockServer.Lock(ctx, req)
}
