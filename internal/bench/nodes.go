package bench

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/metasrv/metasrv/client"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// firstNodeID is the id of the first simulated datanode. Real nodes are unlikely to have such
// ids.
const firstNodeID = 900_000_001

// simulatedNodes is a set of fake datanodes. They send heartbeats without replicas, and acknowledge
// every instruction.
type simulatedNodes struct {
	tasks map[uint64]*client.HeartbeatTask
	stop  context.CancelFunc
	work  *errgroup.Group
}

func nodeAddr(id uint64) string {
	return fmt.Sprintf("metactl-bench-%d.invalid:4001", id-firstNodeID+1)
}

func nodeID(i int) uint64 { return uint64(firstNodeID + i) }

// nodeInfo returns the registration data of a simulated datanode. metasrv identifies a process by
// its nonce, so the nonce is derived from the id to avoid looking like a restart.
func nodeInfo(id uint64) *metasrvpb.NodeInfo {
	return &metasrvpb.NodeInfo{
		Role: metasrvpb.NodeRole_NODE_ROLE_DATANODE, Version: "metactl bench", RegistrationNonce: id,
		Labels: map[string]string{"simulated": "metactl-bench"}, StorageUuid: fmt.Sprintf("metactl-bench-%d", id),
	}
}

// checkNoRealDatanodes returns an error if the cluster has real datanodes, because the benchmark's
// fake regions could be placed on them.
func checkNoRealDatanodes(ctx context.Context, c *client.Client) error {
	resp, err := c.Cluster().ListNodes(ctx, &metasrvpb.ListNodesRequest{Role: metasrvpb.NodeRole_NODE_ROLE_DATANODE})
	if err != nil {
		return err
	}
	for _, n := range resp.GetNodes() {
		if n.GetPeer().GetId() < firstNodeID && n.GetState() != metasrvpb.NodeState_NODE_STATE_DOWN {
			return optionErrorf("the cluster has real datanodes, such as %s, and would place simulated regions on them. "+
				"Measure the creation of tables on a cluster without datanodes", fmt.Sprintf("%d (%s)", n.GetPeer().GetId(), n.GetPeer().GetAddr()))
		}
	}
	return nil
}

// registrationTimeout limits the wait for the registrations of all simulated datanodes.
const registrationTimeout = 2 * time.Minute

// startNodes registers count simulated datanodes, which send heartbeats until they are stopped.
func startNodes(ctx context.Context, c *client.Client, count int) (*simulatedNodes, error) {
	running, stop := context.WithCancel(context.WithoutCancel(ctx))
	b := &simulatedNodes{tasks: map[uint64]*client.HeartbeatTask{}, stop: stop, work: &errgroup.Group{}}
	var registered sync.WaitGroup
	failed := make(chan error, count)
	for i := range count {
		id := nodeID(i)
		registered.Add(1)
		once := sync.OnceFunc(registered.Done)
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
	done := make(chan struct{})
	go func() {
		defer close(done)
		registered.Wait()
	}()
	var err error
	select {
	case <-done:
		return b, nil
	case err = <-failed:
	case <-time.After(registrationTimeout):
		err = fmt.Errorf("not all %d simulated datanodes have registered within %s. See: metactl status", count, registrationTimeout)
	case <-ctx.Done():
		err = ctx.Err()
	}
	b.stopHeartbeats()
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
	ids := make([]uint64, 0, len(b.tasks))
	for id := range b.tasks {
		ids = append(ids, id)
	}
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
