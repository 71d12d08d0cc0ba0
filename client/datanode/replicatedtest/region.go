package replicatedtest

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/client/frontend"
	"github.com/metasrv/metasrv/internal/sleep"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// CreateTable creates a frontend.KeyValueTable, and calls AwaitInSync. Each region has three
// replicas, or one on each running datanode if there are fewer. With a Shared program, the table is
// on shared storage. For other tables, use Client.
func (c *Cluster) CreateTable(table string, regions uint32) {
	c.t.Helper()
	c.do("create table "+table, func(ctx context.Context) error {
		for {
			// On a machine that stalls, running datanodes seem to have failed for a while.
			err := c.createTable(ctx, table, regions)
			lacksNodes := errors.Is(err, metasrv.ErrNoLiveDatanode) || errors.Is(err, metasrv.ErrTooFewDatanodes)
			if !lacksNodes || !sleep.For(ctx, heartbeatInterval) {
				return err
			}
		}
	})
	c.AwaitInSync()
}

func (c *Cluster) createTable(ctx context.Context, table string, regions uint32) error {
	running := c.runningNodes()
	if len(running) == 0 {
		return errors.New("no datanode is running")
	}
	if c.nodes[running[0]].process.program.isShared {
		return c.Client.CreateSharedTable(ctx, frontend.KeyValueTable(table, regions, 1))
	}
	return c.Client.CreateTable(ctx, frontend.KeyValueTable(table, regions, uint32(min(3, len(running)))))
}

// AwaitInSync waits until each region has a leader, and all its replicas are in sync and on running
// datanodes.
func (c *Cluster) AwaitInSync() {
	c.t.Helper()
	c.await("wait until all replicas are in sync", func(ctx context.Context) error {
		resp, err := c.admin().ListRegions(ctx, &metasrvpb.ListRegionsRequest{})
		for _, region := range resp.GetRegions() {
			if err := c.checkInSync(region); err != nil {
				return fmt.Errorf("region %s: %w", metasrv.RegionID(region.GetRegionId()), err)
			}
		}
		return err
	})
}

func (c *Cluster) checkInSync(region *metasrvpb.RegionInfo) error {
	if region.GetProblem() != "" {
		return errors.New(region.GetProblem())
	}
	for _, replica := range region.GetReplicas() {
		switch id := metasrv.NodeID(replica.GetPeer().GetId()); {
		case c.nodes[id] != nil && c.nodes[id].process == nil:
			return fmt.Errorf("datanode %d is not running", id)
		case !replica.GetInSync() || replica.GetLost() || replica.GetStat() == nil:
			return fmt.Errorf("the replica on datanode %d is not in sync", id)
		}
	}
	return nil
}

// Leader returns the datanode that leads the region of key. After Kill, it waits for the failover.
func (c *Cluster) Leader(table, key string) (leader metasrv.NodeID) {
	c.t.Helper()
	c.await("find the region leader", func(context.Context) error {
		c.t.Helper()
		region := c.regionOf(table, key)
		leader = region.Leader.NodeID
		if n := c.nodes[leader]; n == nil || n.process == nil {
			return fmt.Errorf("region %s has no running leader", region.ID)
		}
		return nil
	})
	return leader
}

// MoveLeader makes a datanode the leader of the region of key. Except on shared storage, that
// datanode must have a replica of the region.
func (c *Cluster) MoveLeader(table, key string, to metasrv.NodeID) {
	c.t.Helper()
	if c.Leader(table, key) == to {
		return
	}
	transfer := &metasrvpb.TransferRegionLeader{RegionId: uint64(c.regionOf(table, key).ID), ToNodeId: uint64(to)}
	c.runProcedure(fmt.Sprint("move the region leader to datanode ", to), &metasrvpb.StartProcedureRequest{
		Procedure: &metasrvpb.StartProcedureRequest_TransferRegionLeader{TransferRegionLeader: transfer},
	})
}

// Split splits the region of key. A table of CreateTable has a hash rule, so all its regions are
// split. The program needs a replicated.Splitter or a replicated.SplittableEngine.
func (c *Cluster) Split(table, key string) {
	c.t.Helper()
	split := &metasrvpb.SplitRegion{RegionId: uint64(c.regionOf(table, key).ID)}
	c.runProcedure("split the region", &metasrvpb.StartProcedureRequest{Procedure: &metasrvpb.StartProcedureRequest_SplitRegion{SplitRegion: split}})
}

// runProcedure waits until a procedure is done. It starts the procedure again if another one is in
// the way, or if a datanode seems to have failed, as it does on a machine that stalls.
func (c *Cluster) runProcedure(action string, request *metasrvpb.StartProcedureRequest) {
	c.t.Helper()
	c.await(action, func(ctx context.Context) error {
		c.t.Helper()
		ctx, cancel := context.WithTimeout(ctx, timeout)
		defer cancel()
		resp, err := c.admin().StartProcedure(ctx, request)
		if err == nil {
			err = c.Client.Metasrv().AwaitProcedure(ctx, resp.GetProcedure())
		}
		if errors.Is(err, metasrv.ErrReplicaLeads) { // a failover has moved the leader meanwhile
			return nil
		}
		if !slices.ContainsFunc(transientErrors, func(transient error) bool { return errors.Is(err, transient) }) {
			c.must(action, err)
		}
		return err
	})
}

var transientErrors = []error{metasrv.ErrProcedureConflict, metasrv.ErrReplicaNotInSync, metasrv.ErrNoLiveDatanode, client.ErrProcedureRolledBack}

func (c *Cluster) regionOf(table, key string) (region client.Region) {
	c.t.Helper()
	c.do(fmt.Sprintf("find the region of key %q in table %s", key, table), func(ctx context.Context) error {
		route, err := client.NewRouteCache(c.Client.Metasrv()).Fresh(ctx, frontend.TableName(table))
		if err != nil {
			return err
		}
		partitioner, err := route.Partitioner()
		if err != nil {
			return err
		}
		i, err := partitioner.Find(frontend.Key(key)...)
		if err == nil {
			region = route.Regions[i]
		}
		return err
	})
	return region
}
