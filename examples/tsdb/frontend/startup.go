package frontend

import (
	"context"

	"github.com/metasrv/metasrv/client/startup"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// requestID sets c.NodeID if metasrv is to choose it. It returns nil if ctx ends the wait.
func (c *Config) requestID(ctx context.Context, probe *startup.Probe) (err error) {
	if c.NodeID != 0 {
		return nil
	}
	dial := c.Client
	dial.Endpoints, dial.Logger = c.Metasrv, c.Logger
	c.NodeID, err = c.Startup.RequestID(ctx, dial, metasrvpb.NodeRole_NODE_ROLE_FRONTEND, probe)
	if ctx.Err() != nil {
		return nil
	}
	return err
}

// awaitRegistration makes /readyz pass once metasrv has registered the frontend.
func (f *frontend) awaitRegistration(ctx context.Context) {
	f.probe.AwaitCatchUp(ctx, f.client, func() *metasrvpb.CheckCatchUpRequest {
		return &metasrvpb.CheckCatchUpRequest{NodeId: uint64(f.config.NodeID), Incarnation: new(f.heartbeatTask.Incarnation())}
	})
}
