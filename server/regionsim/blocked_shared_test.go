package regionsim

import (
	"context"
	"errors"
	"maps"
	"slices"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client/datanode/shared"
	"github.com/metasrv/metasrv/internal/devtools/suite"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/router"
)

// checkBlocked fails an opening if the node's program needs another build, and notes that.
func (p *sharedProcess) checkBlocked(info shared.RegionInfo) error {
	c := p.n.c
	c.mu.Lock()
	defer c.mu.Unlock()
	if p.n.needs == nil {
		return nil
	}
	route, err := router.Route(c.quorum.View(), info.Region.Table())
	b := proto.CloneOf(p.n.needs)
	b.RegionId = uint64(info.Region)
	b.ReplicaId = router.FindRegion(route, info.Region).GetLeaderReplicaId()
	if p.blocked == nil {
		p.blocked = map[metasrv.RegionID]*metasrvpb.BlockedReplica{}
	}
	p.blocked[info.Region] = b
	return errors.Join(err, errors.New("the program refuses a write"))
}

// blockedStream adds the blocked openings of a process to its heartbeats.
type blockedStream struct {
	grpc.ClientStream
	p *sharedProcess
}

// reportBlocked is a grpc.StreamClientInterceptor.
func (p *sharedProcess) reportBlocked(
	ctx context.Context, desc *grpc.StreamDesc, cc *grpc.ClientConn, method string, streamer grpc.Streamer, opts ...grpc.CallOption,
) (grpc.ClientStream, error) {
	stream, err := streamer(ctx, desc, cc, method, opts...)
	return blockedStream{stream, p}, err
}

func (s blockedStream) SendMsg(m any) error {
	s.p.n.c.locked(func() {
		if req, ok := m.(*metasrvpb.HeartbeatRequest); ok && len(s.p.blocked) > 0 {
			req.Program = &metasrvpb.ProgramReport{Blocked: slices.Collect(maps.Values(s.p.blocked))}
		}
	})
	return s.ClientStream.SendMsg(m)
}

// restartShared restarts nodes together with a build. If needs is not nil, they open no region.
func (c *scenario) restartShared(build string, needs *metasrvpb.BlockedReplica, nodes ...*sharedNode) {
	for _, n := range nodes {
		n.kill()
		c.locked(func() {
			n.build = build
			n.needs = needs
		})
	}
	for _, n := range nodes {
		n.start()
	}
}

func (g *sharedRegion) routedEpoch() uint64 {
	_, route := g.owner()
	return route.LeaderEpoch
}

func TestBlockedSharedRegionGoesToTheNeededBuild(t *testing.T) {
	runScenario(t, 0, defaults, func(t *testing.T, c *scenario) {
		nodes := c.joinShared(1)
		g := c.sharedTable("t", 1)[0]
		nodes = append(nodes, c.joinShared(2)...)
		c.restartShared("v3", nil, nodes[1])
		c.restartShared("v1", nil, nodes[2])
		c.restartShared("v2", &metasrvpb.BlockedReplica{NeededBuild: "v1"}, nodes[0])
		c.awaitSharedWrites()
		if g.node() != nodes[2] {
			t.Errorf("node %d owns the region", g.node().id)
		}
		c.awaitCleanStatus()
	})
}

func TestBlockedSharedRegionWaitsForAFittingBuild(t *testing.T) {
	suite.Simulation(t)
	runScenario(t, 0, defaults, func(t *testing.T, c *scenario) {
		nodes := c.joinShared(2)
		g := c.sharedTable("t", 1)[0]
		c.restartShared("v2", &metasrvpb.BlockedReplica{}, nodes...)
		c.awaitStatus("is blocked")
		before := g.routedEpoch()
		for range 10 {
			time.Sleep(5 * time.Second)
			c.wantBlockedOutage("runs build v2", "Run the release that ran before on a datanode of shared store")
		}
		if g.routedEpoch() > before+1 {
			t.Errorf("the region is opened again every 30 s, but was reassigned %d times in 50 s", g.routedEpoch()-before)
		}
		time.Sleep(20 * time.Minute)
		if g.routedEpoch() > before+8 {
			t.Errorf("the region was reassigned %d times in 21 minutes", g.routedEpoch()-before)
		}
		owner := g.node()
		owner.kill()
		for range 20 { // the region fails over, and fails again
			time.Sleep(lease / 5)
			c.wantBlockedOutage("the release that ran before")
		}
		c.restartShared("v1", nil, owner)
		if took := c.awaitSharedWrites(); took > lease+2*time.Second {
			t.Errorf("the region has opened after %s", took)
		}
		c.awaitCleanStatus()
	})
}
