package datanode

import (
	"cmp"
	"context"
	"flag"
	"log/slog"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client/datanode/internal/leader"
	"github.com/metasrv/metasrv/client/startup"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// unconfirmedPerLeader is how many regions of each leader's node a CatchUpRequest names. The limit
// is per node, so that the regions of a dead node don't hide the others.
const unconfirmedPerLeader = 64

// RegisterStartupFlags adds the flags -name, -labels and -probe-addr, which set c.Startup.
func (c *Config) RegisterStartupFlags(flags *flag.FlagSet) {
	o := &c.Startup
	flags.StringVar(&o.Name, "name", o.Name, "`name` of the datanode; with -id auto, the same name gets the same id (default $"+startup.EnvName+")")
	flags.Var(&o.Labels, "labels", "`labels` of the datanode, such as zone=a,rack=7, on top of $"+startup.EnvLabels)
	flags.StringVar(&o.ProbeAddr, "probe-addr", o.ProbeAddr, "`host:port` for /livez and /readyz (default $"+startup.EnvProbeAddr+")")
}

// Prepare completes c from the environment, and serves the probes until stop is called. With
// Startup.AutoID it sets ID, for which a new data folder waits for metasrv until ctx is done.
//
// Open does all this too. Call Prepare first to learn the id, or to cancel the wait.
func (c *Config) Prepare(ctx context.Context) (stop func(), err error) {
	if c.Addr, err = startup.AdvertiseAddr(c.Addr); err != nil {
		return nil, err
	}
	if c.Startup, err = c.Startup.WithEnvironment(c.Labels); err != nil {
		return nil, err
	}
	c.Labels = c.Startup.Labels
	c.AwaitOwnCluster = c.AwaitOwnCluster || c.Startup.Unattended()
	if len(c.Metasrv.Endpoints) == 0 {
		c.Metasrv.Endpoints = c.Startup.Endpoints()
	}
	stop = func() {}
	if c.Probe == nil {
		if c.Probe, err = c.Startup.ListenProbe(ctx); err != nil {
			return nil, err
		}
		stop = c.Probe.Close
	}
	if c.ID == 0 && c.Startup.AutoID {
		if c.Startup.Name != "" {
			c.Labels[startup.AutoIDLabel] = "true"
		}
		if c.ID, err = c.findID(ctx); err != nil {
			stop()
			return nil, err
		}
	}
	return stop, nil
}

// findID returns the id in the data folder, or else an id from metasrv.
func (c *Config) findID(ctx context.Context) (metasrv.NodeID, error) {
	if c.Dir != "" {
		if stored, err := readIdentity(c.Dir); err != nil || stored.NodeID != 0 {
			return stored.NodeID, err
		}
	}
	dial := c.Metasrv
	dial.Logger = cmp.Or(dial.Logger, c.Logger, slog.Default())
	return c.Startup.RequestID(ctx, dial, metasrvpb.NodeRole_NODE_ROLE_DATANODE, c.Probe)
}

// CatchUpRequest describes this process for startup.Probe.AwaitCatchUp. The in-sync sets alone are
// not enough, because a killed node stays in those of idle regions.
func (m *Manager) CatchUpRequest() *metasrvpb.CheckCatchUpRequest {
	request := &metasrvpb.CheckCatchUpRequest{NodeId: uint64(m.cfg.Self.Node), Incarnation: new(uint64(0))}
	if m.Ready() != nil {
		return request
	}
	request.Incarnation = new(m.cfg.Heartbeats.Incarnation())
	byLeader := map[uint64]int{}
	for _, id := range m.cfg.Store.Regions() {
		if m.region(id).reached.Load() {
			continue
		}
		config := m.state(id).Config
		node := leader.ReplicaIn(config, config.GetLeaderReplicaId()).GetPeer().GetId()
		if byLeader[node]++; byLeader[node] <= unconfirmedPerLeader && len(request.UnconfirmedRegionIds) < metasrv.MaxUnconfirmedRegions {
			request.UnconfirmedRegionIds = append(request.UnconfirmedRegionIds, uint64(id))
		}
	}
	return request
}
