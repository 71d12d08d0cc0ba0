package datanode

import (
	"context"
	"log/slog"

	kit "github.com/metasrv/metasrv/client/datanode"
	"github.com/metasrv/metasrv/client/startup"
)

// prepare lets the kit complete the id and the labels, and serve the probes until stop is called.
func (c *Config) prepare(ctx context.Context, logger *slog.Logger) (probe *startup.Probe, stop func(), err error) {
	k := kit.Config{ID: c.NodeID, Dir: c.DataDir, Metasrv: c.Client, Startup: c.Startup, Logger: logger}
	k.Metasrv.Endpoints = c.Metasrv
	if stop, err = k.Prepare(ctx); err != nil {
		return nil, nil, err
	}
	c.NodeID, c.Startup = k.ID, k.Startup
	c.Startup.Labels.Add("zone", c.Zone)
	return k.Probe, stop, nil
}

// unlessStopped returns err, or nil if the datanode was told to stop.
func unlessStopped(ctx context.Context, err error) error {
	if ctx.Err() != nil {
		return nil
	}
	return err
}
