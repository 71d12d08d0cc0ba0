package kitcluster

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/metasrv/metasrv"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

const pollInterval = 100 * time.Millisecond

// Await calls check until it returns nil. It fails after the timeout, or if a process has exited.
func (c *Cluster) Await(ctx context.Context, check func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, c.Timeout)
	defer cancel()
	for {
		if err := c.CheckRunning(); err != nil {
			return err
		}
		err := check(ctx)
		if err == nil {
			return nil
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("%w: %w", ctx.Err(), err)
		case <-time.After(pollInterval):
		}
	}
}

// AwaitRegistered waits until the current process of each datanode has registered, and has sent a
// heartbeat since. Before that, metasrv may show the last report of a killed process.
func (c *Cluster) AwaitRegistered(ctx context.Context) error { return c.Await(ctx, c.checkRegistered) }

func (c *Cluster) checkRegistered(ctx context.Context) error {
	asked := time.Now().UnixMilli()
	resp, err := c.Client.Metasrv().Cluster().ListNodes(ctx, &metasrvpb.ListNodesRequest{})
	if err != nil {
		return err
	}
	if len(resp.GetNodes()) != Size {
		return fmt.Errorf("%d datanodes have registered", len(resp.GetNodes()))
	}
	for i, node := range resp.GetNodes() {
		registered, age := node.GetRegisteredAtMs(), int64(node.GetLastHeartbeatAgeMs())
		if registered < c.started[i].UnixMilli() || age == 0 || asked-age <= registered {
			return fmt.Errorf("%s has not reported since its start: %v", nodeName(i), node)
		}
	}
	return nil
}

// ListRegions returns the regions of the table, or an error if it has none.
func (c *Cluster) ListRegions(ctx context.Context) ([]*metasrvpb.RegionInfo, error) {
	resp, err := c.Client.Metasrv().Cluster().ListRegions(ctx, &metasrvpb.ListRegionsRequest{})
	if err == nil && len(resp.GetRegions()) == 0 {
		return nil, errors.New("the table has no regions")
	}
	return resp.GetRegions(), err
}

// awaitRegions waits until check accepts the regions of the table.
func (c *Cluster) awaitRegions(ctx context.Context, check func([]*metasrvpb.RegionInfo) error) error {
	return c.Await(ctx, func(ctx context.Context) error {
		regions, err := c.ListRegions(ctx)
		if err != nil {
			return err
		}
		return check(regions)
	})
}

// Leader waits until the first region has a leader, and returns the index of that datanode.
func (c *Cluster) Leader(ctx context.Context) (node int, err error) {
	err = c.awaitRegions(ctx, func(regions []*metasrvpb.RegionInfo) error {
		for _, replica := range regions[0].GetReplicas() {
			if replica.GetRole() == metasrvpb.ReplicaRole_REPLICA_ROLE_LEADER {
				node = int(replica.GetPeer().GetId()) - 1
				return nil
			}
		}
		return errors.New("the first region has no leader")
	})
	return node, err
}

// AwaitInSync waits until all replicas are in sync, and the running processes have reported them.
func (c *Cluster) AwaitInSync(ctx context.Context) error {
	if err := c.AwaitRegistered(ctx); err != nil {
		return err
	}
	return c.Await(ctx, c.CheckInSync)
}

// CheckInSync returns nil if metasrv shows all replicas in sync.
func (c *Cluster) CheckInSync(ctx context.Context) error {
	regions, err := c.ListRegions(ctx)
	if err != nil {
		return err
	}
	return CheckRegions(regions, c.replicas())
}

// CheckRegions returns nil if each region has no problem, and that many replicas in sync.
func CheckRegions(regions []*metasrvpb.RegionInfo, replicas int) error {
	for _, region := range regions {
		inSync := 0
		for _, replica := range region.GetReplicas() {
			if replica.GetInSync() && !replica.GetLost() && replica.GetStat() != nil {
				inSync++
			}
		}
		if inSync < replicas || region.GetProblem() != "" {
			return fmt.Errorf("region %v has %d replicas in sync: %v", metasrv.RegionID(region.GetRegionId()), inSync, region)
		}
	}
	return nil
}
