package regionsim

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// taskScript returns the result of a task of a node, or nil while the task runs. metasrv then
// repeats the task. c.mu is held.
type taskScript func(n *sharedNode, task *metasrvpb.StoreTask) *metasrvpb.StoreTaskResult

// scriptedStream applies sharedNode.tasks to the heartbeats of a process.
type scriptedStream struct {
	grpc.ClientStream
	n *sharedNode
}

// scriptTasks is a grpc.StreamClientInterceptor.
func (p *sharedProcess) scriptTasks(
	ctx context.Context, desc *grpc.StreamDesc, cc *grpc.ClientConn, method string, streamer grpc.Streamer, opts ...grpc.CallOption,
) (grpc.ClientStream, error) {
	stream, err := streamer(ctx, desc, cc, method, opts...)
	return scriptedStream{stream, p.n}, err
}

func (s scriptedStream) SendMsg(m any) error {
	s.n.c.locked(func() {
		if req, ok := m.(*metasrvpb.HeartbeatRequest); ok && s.n.tasks != nil {
			m = s.rewrite(proto.CloneOf(req))
		}
	})
	return s.ClientStream.SendMsg(m)
}

func (s scriptedStream) rewrite(req *metasrvpb.HeartbeatRequest) *metasrvpb.HeartbeatRequest {
	if info := req.GetNode(); info != nil {
		info.Abilities = metasrvpb.AbilitiesOf(append(info.Abilities, metasrvpb.Ability_ABILITY_PRELOAD)...).List()
	}
	results := req.StoreTaskResults
	req.StoreTaskResults = nil
	for _, result := range results {
		task := result.Task
		if task.GetPurgeTable() == nil && task.GetListTables() == nil {
			result = s.n.tasks(s.n, task)
		}
		if result != nil {
			result.Task = task
			req.StoreTaskResults = append(req.StoreTaskResults, result)
		}
	}
	return req
}

// joinScripted is joinShared for datanodes with ABILITY_PRELOAD, whose tasks follow script.
func (c *scenario) joinScripted(count int, script taskScript) []*sharedNode {
	c.t.Helper()
	nodes := c.joinShared(count)
	for _, n := range nodes {
		n.terminate()
		c.locked(func() { n.tasks = script })
		n.start()
	}
	time.Sleep(lease)
	return nodes
}

// preloadScript scripts the tasks of moves. c.mu guards it.
type preloadScript struct {
	// slow keeps preloads running. The next failures preloads fail.
	slow     bool
	failures int
	calls    []string
	// loading has the regions whose preloads have begun.
	loading []uint64
}

func (s *preloadScript) run(n *sharedNode, task *metasrvpb.StoreTask) *metasrvpb.StoreTaskResult {
	if prepare := task.GetPrepareMove(); prepare != nil {
		s.calls = append(s.calls, fmt.Sprintf("prepare on %d, repair %t", n.id, prepare.Repair))
		return &metasrvpb.StoreTaskResult{}
	}
	if region := task.GetPreloadRegion().GetRegionId(); !slices.Contains(s.loading, region) {
		s.loading = append(s.loading, region)
	}
	if s.slow {
		return nil
	}
	s.calls = append(s.calls, fmt.Sprintf("load on %d", n.id))
	if s.failures > 0 {
		s.failures--
		return &metasrvpb.StoreTaskResult{Error: "the log has a gap"}
	}
	return &metasrvpb.StoreTaskResult{}
}

// ownerAndTarget returns regions on one datanode, and a second datanode without regions.
func (c *scenario) ownerAndTarget(count uint32, script *preloadScript) (regions []*sharedRegion, owner, target *sharedNode) {
	c.t.Helper()
	owner = c.joinScripted(1, script.run)[0]
	target = c.joinScripted(1, script.run)[0]
	c.run(drain(target.id))
	regions = c.sharedTable("t", count)
	must(c.api().UndrainNode(c.ctx, &metasrvpb.UndrainNodeRequest{NodeId: target.id}))(c)
	return regions, owner, target
}

func TestOwnerServesUntilTheTargetHasLoadedTheRegion(t *testing.T) {
	runScenario(t, 0, defaults, func(t *testing.T, c *scenario) {
		script := &preloadScript{slow: true}
		regions, owner, target := c.ownerAndTarget(1, script)
		gap := c.longestGapDuring(regions, func() {
			id := c.start(migrate(uint64(regions[0].id), 0, target.id))
			c.awaitBlocked(id, "node 102 to load the region")
			time.Sleep(70 * time.Second) // longer than the timeout of step DEMOTE
			c.changeLeader()
			time.Sleep(2 * lease)
			if regions[0].node() != owner {
				t.Error("the region has moved before the end of its load")
			}
			c.locked(func() { script.slow = false })
			c.wantEndState(id, done)
		})
		if gap >= time.Second || regions[0].node() != target {
			t.Errorf("a write has waited for %s, and node %d owns the region", gap, regions[0].node().id)
		}
	})
}

func TestOwnerRepairsARegionThatTheTargetCantLoad(t *testing.T) {
	runScenario(t, 0, defaults, func(t *testing.T, c *scenario) {
		script := &preloadScript{failures: 1}
		regions, _, target := c.ownerAndTarget(1, script)
		c.run(migrate(uint64(regions[0].id), 0, target.id))
		want := []string{"prepare on 101, repair false", "load on 102", "prepare on 101, repair true", "load on 102"}
		c.locked(func() {
			if !slices.Equal(script.calls, want) {
				t.Errorf("the tasks are %q, want %q", script.calls, want)
			}
		})
	})
}

func TestRegionThatCantBeLoadedStaysWithItsOwner(t *testing.T) {
	runScenario(t, 0, defaults, func(t *testing.T, c *scenario) {
		script := &preloadScript{failures: 1000}
		regions, owner, _ := c.ownerAndTarget(1, script)
		_, before := regions[0].owner()
		id := c.start(drain(owner.id))
		c.awaitBlocked(id, "can't be loaded by node 102: the log has a gap", "The next attempt")
		c.awaitStatus("procedure 2 can't move a region", "the log has a gap")
		time.Sleep(time.Minute)
		if parts := c.parts(id); len(parts) != 2 || !contains(parts[0].Error, "the log has a gap") {
			t.Errorf("the moves of a minute are %v", parts)
		}
		if _, after := regions[0].owner(); !proto.Equal(after, before) {
			t.Errorf("the route went from %v to %v", before, after)
		}
		c.locked(func() { script.failures = 0 })
		time.Sleep(30 * time.Second)
		c.wantEndState(id, done)
	})
}

func TestMoveStopsWaitingForTheLoadWithoutAWorkingOwner(t *testing.T) {
	for name, fault := range map[string]func(*sharedNode){
		"killed":   (*sharedNode).kill,
		"no store": func(n *sharedNode) { n.c.locked(func() { n.storeDown = true }) },
	} {
		t.Run(name, func(t *testing.T) {
			runScenario(t, 0, defaults, func(t *testing.T, c *scenario) {
				regions, owner, target := c.ownerAndTarget(1, &preloadScript{slow: true})
				c.configure(beginMaintenance("no failover"))
				id := c.start(migrate(uint64(regions[0].id), 0, target.id))
				c.awaitBlocked(id, "to load the region")
				fault(owner)
				c.wantEndState(id, done)
			})
		})
	}
}

func TestPreloadsOfATargetAreLimited(t *testing.T) {
	runScenario(t, 0, defaults, func(t *testing.T, c *scenario) {
		script := &preloadScript{slow: true}
		regions, _, target := c.ownerAndTarget(34, script)
		var last uint64
		for _, g := range regions {
			last = c.start(migrate(uint64(g.id), 0, target.id))
		}
		time.Sleep(interval)
		c.awaitBlocked(last, "to load other regions first")
		c.locked(func() {
			if len(script.loading) != 32 {
				t.Errorf("the target loads %d regions", len(script.loading))
			}
			script.slow = false
		})
		c.wantEndState(last, done)
	})
}

func TestPreloadsHardlySlowADrainOfSmallRegions(t *testing.T) {
	runScenario(t, 0, defaults, func(t *testing.T, c *scenario) {
		regions, owner, _ := c.ownerAndTarget(40, &preloadScript{})
		var took time.Duration
		gap := c.longestGapDuring(regions, func() {
			began := time.Now()
			c.run(drain(owner.id))
			took = time.Since(began)
		})
		if took > 3*time.Second || gap >= time.Second {
			t.Errorf("the drain took %s, and a write has waited for %s", took, gap)
		}
	})
}
