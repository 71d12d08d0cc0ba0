package server

import (
	"context"
	"time"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/server/internal/api/locks"
)

// earlyExpiry is how long a lock is held if a client of the early public protocol gives no time.
const earlyExpiry = 10 * time.Second

// earlyLock is the Lock service for clients of the early public protocol.
type earlyLock struct{ *locks.LockService }

// Lock implements metasrvpb.LockServer.
func (s earlyLock) Lock(ctx context.Context, req *metasrvpb.LockRequest) (*metasrvpb.LockResponse, error) {
	if req.GetExpireSecs() == 0 {
		req.ExpireSecs = int64(earlyExpiry.Seconds())
	}
	return s.LockService.Lock(ctx, req)
}
