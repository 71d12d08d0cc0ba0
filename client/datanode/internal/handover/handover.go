// Package handover moves the regions of a stopping datanode to other datanodes.
package handover

import (
	"cmp"
	"context"
	"log/slog"
	"time"

	"github.com/metasrv/metasrv/client"
)

const (
	minTimeout, timePerReplica = 10 * time.Second, 10 * time.Millisecond
	// minTimeoutWithProbe outlasts slow elections, and fits Kubernetes' default of 30 s.
	minTimeoutWithProbe = 25 * time.Second
)

// Timeout returns configured, or else the default time limit of a handover.
func Timeout(configured time.Duration, hasProbe bool, replicas int) time.Duration {
	base := minTimeout
	if hasProbe {
		base = minTimeoutWithProbe
	}
	return cmp.Or(configured, base+time.Duration(replicas)*timePerReplica)
}

// Run returns when metasrv can hand over nothing more, or after timeout.
func Run(ctx context.Context, heartbeats *client.HeartbeatTask, timeout time.Duration, logger *slog.Logger) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	logger.Info("datanode hands its regions over")
	if err := heartbeats.PrepareStop(ctx); err != nil {
		logger.Warn("the handover is incomplete; the remaining regions wait for a failover or a restart", "error", err)
	}
}
