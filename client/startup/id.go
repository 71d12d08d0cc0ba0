package startup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/internal/sleep"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

const (
	// callTimeout limits a call with its retries, so that the probe's reason stays fresh.
	callTimeout  = 5 * time.Second
	pollInterval = 500 * time.Millisecond
	logInterval  = 10 * time.Second
)

// RequestID asks metasrv for the id of o.Name, or for a new id. It retries until ctx is done,
// unless metasrv can never accept the request. Meanwhile cfg.Logger and probe say why it waits.
func (o Options) RequestID(ctx context.Context, cfg client.Config, role metasrvpb.NodeRole, probe *Probe) (metasrv.NodeID, error) {
	logger := cmp.Or(cfg.Logger, slog.New(slog.DiscardHandler))
	request := &metasrvpb.AssignNodeIdRequest{Role: role, Name: o.Name, Nonce: rand.Uint64() | 1}
	c, err := client.New(cfg)
	if err != nil {
		return 0, err
	}
	defer c.Close()
	probe.setReason("the node waits for an id from metasrv")
	var loggedAt time.Time
	for {
		limited, cancel := context.WithTimeout(ctx, callTimeout)
		response, err := c.Heartbeat().AssignNodeId(limited, request)
		cancel()
		switch {
		case err == nil:
			logger.Info("node got its id from metasrv", "node_id", response.GetNodeId(), "name", o.Name)
			probe.setReason(reasonStarting)
			return metasrv.NodeID(response.GetNodeId()), nil
		case ctx.Err() != nil:
			return 0, ctx.Err()
		case errors.Is(err, metasrv.ErrInvalidArgument), errors.Is(err, metasrv.ErrNodeRemoved), errors.Is(err, metasrv.ErrClusterMismatch):
			return 0, fmt.Errorf("ask metasrv for a node id: %w", err)
		case status.Code(err) == codes.Unimplemented, errors.Is(err, metasrv.ErrClusterVersion):
			err = errors.New("automatic ids need cluster version 5: upgrade all metasrv members, or give this node a number as its id")
		}
		probe.setReason("the node waits for an id from metasrv: " + err.Error())
		if time.Since(loggedAt) >= logInterval {
			loggedAt = time.Now()
			logger.Warn("node waits for an id from metasrv", "name", o.Name, "reason", err)
		}
		sleep.For(ctx, 2*pollInterval)
	}
}
