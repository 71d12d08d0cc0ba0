package bench

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/internal/loadgen"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// MinNodeID is the lowest id of a simulated datanode. Real nodes are unlikely to have such ids.
const MinNodeID = 900_000_001

// simulatedNodes is a set of fake datanodes. They send heartbeats without replicas, and acknowledge
// every instruction.
type simulatedNodes struct {
	tasks map[uint64]*client.HeartbeatTask
	stop  context.CancelFunc
	work  *errgroup.Group
}

func nodeAddr(id uint64) string {
	return fmt.Sprintf("metactl-bench-%d.invalid:4001", id-MinNodeID+1)
}

// nodeInfo returns the registration data of a simulated datanode. metasrv identifies a process by
// its nonce, so the nonce is derived from the id to avoid looking like a restart.
func nodeInfo(id uint64) *metasrvpb.NodeInfo {
	return &metasrvpb.NodeInfo{
		Role: metasrvpb.NodeRole_NODE_ROLE_DATANODE, Version: "metactl bench", RegistrationNonce: id,
		Labels: map[string]string{"simulated": "metactl-bench"}, StorageUuid: fmt.Sprintf("metactl-bench-%d", id),
	}
}

// otherRunTimeout limits the wait for the simulated datanodes of another run to fall silent.
const otherRunTimeout = time.Minute

// awaitNoOtherDatanodes makes sure that regions are placed only on the count nodes from firstID on.
// It refuses real datanodes, and waits while simulated ones of an earlier run still count as live.
func awaitNoOtherDatanodes(ctx context.Context, c *client.Client, firstID uint64, count int) error {
	for deadline := time.Now().Add(otherRunTimeout); ; {
		resp, err := c.Cluster().ListNodes(ctx, &metasrvpb.ListNodesRequest{Role: metasrvpb.NodeRole_NODE_ROLE_DATANODE})
		if err != nil {
			return err
		}
		var other uint64
		for _, n := range resp.GetNodes() {
			switch id := n.GetPeer().GetId(); {
			case id < MinNodeID && n.GetState() != metasrvpb.NodeState_NODE_STATE_DOWN:
				return optionErrorf("the cluster has real datanodes, such as %d (%s), and would place simulated regions on them. "+
					"Measure the creation of tables on a cluster without datanodes", id, n.GetPeer().GetAddr())
			case (id < firstID || id >= firstID+uint64(count)) && n.GetState() == metasrvpb.NodeState_NODE_STATE_LIVE:
				other = id
			}
		}
		switch {
		case other == 0:
			return nil
		case time.Now().After(deadline):
			return fmt.Errorf("datanode %d is live, and doesn't belong to this run. Stop the benchmark that simulates it, or wait until it counts as suspect", other)
		case !loadgen.Sleep(ctx, time.Second):
			return ctx.Err()
		}
	}
}

// registrationTimeout limits the wait for the registrations of all simulated datanodes.
const registrationTimeout = 2 * time.Minute

// startNodes registers count simulated datanodes, which send heartbeats until they are stopped.
func startNodes(ctx context.Context, c *client.Client, firstID uint64, count int) (*simulatedNodes, error) {
	running, stop := context.WithCancel(context.WithoutCancel(ctx))
	b := &simulatedNodes{tasks: map[uint64]*client.HeartbeatTask{}, stop: stop, work: &errgroup.Group{}}
	registered, failed := make(chan struct{}, count), make(chan error, count)
	for i := range count {
		id := firstID + uint64(i)
		once := sync.OnceFunc(func() { registered <- struct{}{} })
		task := client.NewHeartbeatTask(c, client.HeartbeatConfig{
			Peer: &metasrvpb.Peer{Id: id, Addr: nodeAddr(id)}, NodeInfo: nodeInfo(id),
			OnRegistered:  func(uint64) { once() },
			OnInstruction: func(context.Context, *metasrvpb.Instruction) error { return nil },
			Logger:        discardLogger,
		})
		b.tasks[id] = task
		b.work.Go(func() error {
			err := task.Run(running)
			if err != nil {
				failed <- fmt.Errorf("simulated datanode %d: %w", id, err)
			}
			return err
		})
	}
	var err error
	for missing, timeout := count, time.After(registrationTimeout); err == nil; {
		select {
		case <-registered:
			if missing--; missing == 0 {
				return b, nil
			}
		case err = <-failed:
		case <-timeout:
			err = fmt.Errorf("not all %d simulated datanodes have registered within %s. See: metactl status", count, registrationTimeout)
		case <-ctx.Done():
			err = ctx.Err()
		}
	}
	b.stopHeartbeats()
	if errors.Is(err, metasrv.ErrNodeRemoved) {
		err = fmt.Errorf("%w. For this benchmark, add --first-node-id %d", err, firstID+1_000_000)
	}
	return nil, err
}

// stopHeartbeats stops the heartbeats. The nodes stay registered and count as down after a while.
func (b *simulatedNodes) stopHeartbeats() {
	b.stop()
	_ = b.work.Wait() // an error was reported when it happened
}

// describeRegistrations describes the node registrations that remain in the cluster after the
// benchmark.
func (b *simulatedNodes) describeRegistrations() string {
	ids := slices.Collect(maps.Keys(b.tasks))
	return fmt.Sprintf("the registrations of simulated datanodes %d to %d", slices.Min(ids), slices.Max(ids))
}

// incarnation returns the incarnation of a simulated node, or false if the node is unknown.
func (b *simulatedNodes) incarnation(node uint64) (uint64, bool) {
	task := b.tasks[node]
	if task == nil {
		return 0, false
	}
	return task.Incarnation(), true
}
