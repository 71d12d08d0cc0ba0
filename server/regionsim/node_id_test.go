package regionsim

import (
	"context"
	"errors"
	"sync"
	"testing"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/client/startup"
	"github.com/metasrv/metasrv/internal/health"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

const (
	asDatanode = metasrvpb.NodeRole_NODE_ROLE_DATANODE
	asFrontend = metasrvpb.NodeRole_NODE_ROLE_FRONTEND
	podIP      = "10.9.9.9"
)

// requestID asks for an id for up to a minute. Without one, it returns the reason of the probe.
func (c *scenario) requestID(role metasrvpb.NodeRole, name string) (id uint64, reason string) {
	ctx, cancel := context.WithCancel(c.ctx)
	defer time.AfterFunc(time.Minute, cancel).Stop()
	probe := &startup.Probe{}
	got, err := startup.Options{Name: name}.RequestID(ctx, c.clientConfig(c.net.Host(podIP)), role, probe)
	ready, reason := probe.Ready()
	if ready || err != nil && ctx.Err() == nil {
		c.t.Fatalf("ready is %t after %v", ready, err)
	}
	return uint64(got), reason
}

// startPod runs a node with an automatic id and without replicas, until stop is called.
func (c *scenario) startPod(role metasrvpb.NodeRole, name string) (id uint64, stop func()) {
	id, _ = c.requestID(role, name)
	library := must(client.New(c.clientConfig(c.net.Host(podIP))))(c)
	task := client.NewHeartbeatTask(library, client.HeartbeatConfig{
		Peer:     &metasrvpb.Peer{Id: id, Addr: name + ":1"},
		NodeInfo: &metasrvpb.NodeInfo{Role: role, Labels: map[string]string{"name": name}, Ephemeral: role == asFrontend},
	})
	ctx, cancel := context.WithCancel(c.ctx)
	var running sync.WaitGroup
	running.Go(func() {
		if err := errors.Join(task.Run(ctx), library.Close()); err != nil {
			c.t.Errorf("%s has ended: %v", name, err)
		}
	})
	c.eventually("the node is registered", func() bool { return task.Incarnation() != 0 })
	return id, func() {
		if err := task.PrepareStop(ctx); err != nil {
			c.t.Errorf("%s stops: %v", name, err)
		}
		cancel()
		running.Wait()
	}
}

func (c *scenario) isRegistered(id uint64) bool {
	_, err := c.operator.Cluster().GetNode(c.ctx, &metasrvpb.GetNodeRequest{NodeId: id})
	return !errors.Is(err, metasrv.ErrNodeNotFound)
}

func TestNameKeepsItsIDUntilTheNodeIsRemoved(t *testing.T) {
	runScenario(t, 1, noRepairs, func(t *testing.T, c *scenario) {
		first, stop := c.startPod(asDatanode, "db-0")
		c.changeLeader()
		if id, reason := c.requestID(asDatanode, "db-0"); id != 0 || !contains(reason, "datanode 10001 at db-0:1 has the same name") {
			t.Errorf("beside the running node: %d, %s", id, reason)
		}
		stop()
		if id, reason := c.requestID(asDatanode, "db-0"); id != first {
			t.Errorf("after its end: %d, %s", id, reason)
		}
		c.run(removeNode(first, true, false))
		if id, reason := c.requestID(asDatanode, "db-0"); id != first+1 {
			t.Errorf("after its removal: %d, %s", id, reason)
		}
	})
}

func TestRestoreReusesNoIDAndLearnsNames(t *testing.T) {
	runScenario(t, 1, noRepairs, func(t *testing.T, c *scenario) {
		backup := c.backUp()
		running, stop := c.startPod(asDatanode, "db-0")
		last, _ := c.requestID(asDatanode, "")
		for range 2 {
			c.restoreFrom(backup)
			id, reason := c.requestID(asDatanode, "")
			if id <= last {
				t.Errorf("id %d follows %d: %s", id, last, reason)
			}
			last = id
		}
		stop()
		if id, reason := c.requestID(asDatanode, "db-0"); id != running {
			t.Errorf("db-0 has id %d, want %d: %s", id, running, reason)
		}
	})
}

func TestNodeWaitsForAnIDFromAnOldCluster(t *testing.T) {
	s := &schedule{latency: time.Millisecond, timeouts: defaults, version: 4}
	for _, problem := range problemsOf(t, s, 1, func(t *testing.T, c *scenario) {
		if id, reason := c.requestID(asDatanode, "db-0"); id != 0 || !contains(reason, "upgrade all metasrv members") {
			t.Errorf("%d, %s", id, reason)
		}
	}) {
		t.Error(problem)
	}
}

func TestFrontendsWithAutomaticIDsAreForgotten(t *testing.T) {
	runScenario(t, 1, noRepairs, func(t *testing.T, c *scenario) {
		gone, stop := c.startPod(asFrontend, "web-a")
		stop()
		cutOff, stop := c.startPod(asFrontend, "web-b")
		defer stop()
		for _, member := range endpoints {
			c.net.Hold(podIP, member)
		}
		c.within(130*time.Second, "both are forgotten", func() bool { return !c.isRegistered(gone) && !c.isRegistered(cutOff) })
		c.within(10*time.Second, "the cluster is healthy", func() bool { return c.healthStatus().State == health.Healthy })
		for _, member := range endpoints {
			c.net.Release(podIP, member)
		}
		if time.Sleep(time.Minute); c.stats().GetLiveNodes() != 2 {
			t.Errorf("the frontend that was cut off is not back: %v", c.stats())
		}
	})
}

func TestOrderlyStopOfAFrontendIsNoWarning(t *testing.T) {
	runScenario(t, 1, noRepairs, func(t *testing.T, c *scenario) {
		old, stop := c.startPod(asFrontend, "web-a")
		_, stopNext := c.startPod(asFrontend, "web-b")
		defer stopNext()
		stop()
		time.Sleep(2 * time.Second)
		c.changeLeader() // a rollout restarts the members too
		c.within(130*time.Second, "the frontend is forgotten", func() bool { return !c.isRegistered(old) })
		for _, e := range must(c.api().ListEvents(c.ctx, &metasrvpb.ListEventsRequest{}))(c).Events {
			if e.Severity != metasrvpb.EventSeverity_EVENT_SEVERITY_INFO && !contains(e.Kind, "leader") {
				t.Errorf("event %v", e)
			}
		}
		c.wantEvents(&metasrvpb.ListEventsRequest{NodeId: old}, "joined", "was stopped", "was removed")
	})
}
