package sim

import (
	"context"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/client/clienttest"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// replace replaces a member by a new one on a free machine.
func (c *cluster) replace(t *testing.T, old *member, free int) {
	t.Helper()
	for _, m := range []*member{old, c.members[free]} {
		m.busy.Lock()
		defer m.busy.Unlock()
	}
	r := rand.New(rand.NewPCG(c.schedule.seed, 0))
	for _, step := range []func() error{
		func() error { return c.operator.add(t.Context(), r, free) },
		func() error { return c.operator.promote(t.Context(), r, c.members[free]) },
		func() error { return c.operator.remove(t.Context(), r, old) },
	} {
		var err error
		for began := time.Now(); time.Since(began) < time.Minute; time.Sleep(time.Second) {
			if err = step(); err == nil {
				break
			}
		}
		if err != nil {
			t.Fatal(err)
		}
	}
}

// halt stops a member that its supervisor doesn't start again.
func (c *cluster) halt(m *member) {
	m.busy.Lock()
	defer m.busy.Unlock()
	c.stop(m)
}

// read reads a key of the store.
func read(ctx context.Context, c *client.Client) error {
	ctx, cancel := context.WithTimeout(ctx, 20*time.Second)
	defer cancel()
	_, err := c.Store().Range(ctx, &metasrvpb.RangeRequest{Key: []byte("k")})
	return err
}

// Clients that know only the initial members find the cluster after each initial member was
// replaced, and after all members were restarted. One client is busy, and one has only a heartbeat
// stream. One sends no requests meanwhile, and one knows only a single initial member.
func TestClientsFollowMembersThatAreReplaced(t *testing.T) {
	const initialMembers = 3
	inCluster(t, withoutFaults(initialMembers, 2*initialMembers), func(t *testing.T, c *cluster) {
		var endpoints []string
		for _, m := range c.members[:initialMembers] {
			endpoints = append(endpoints, m.grpc())
		}
		clients := map[string]*client.Client{
			"busy": c.newLibraryOf(endpoints...), "idle": c.newLibraryOf(endpoints...),
			"beating": c.newLibraryOf(endpoints...), "of one endpoint": c.newLibraryOf(endpoints[0]),
		}
		for name, cl := range clients {
			defer func() { _ = cl.Close() }()
			if err := read(t.Context(), cl); err != nil {
				t.Fatalf("client %s: %v", name, err)
			}
		}
		node := clienttest.StartDatanode(t, clients["beating"], 1)
		defer node.Stop()
		for i, old := range c.members[:initialMembers] {
			c.replace(t, old, initialMembers+i)
			time.Sleep(time.Minute)
			if err := read(t.Context(), clients["busy"]); err != nil {
				t.Fatalf("after initial member %d was replaced: %v", i, err)
			}
		}
		for _, m := range c.members[initialMembers:] {
			c.halt(m)
		}
		time.Sleep(time.Minute)
		for i := range initialMembers {
			c.start(initialMembers + i)
		}
		for name, cl := range clients {
			if err := read(t.Context(), cl); err != nil {
				t.Errorf("client %s has lost the cluster: %v", name, err)
			}
		}
		time.Sleep(30 * time.Second)
		resp, err := c.library.Cluster().GetNode(t.Context(), &metasrvpb.GetNodeRequest{NodeId: 1})
		if err != nil {
			t.Fatal(err)
		}
		if state := resp.GetNode().GetState(); state != metasrvpb.NodeState_NODE_STATE_LIVE {
			t.Errorf("the datanode is %s", state)
		}
	})
}

// A client with one endpoint continues when that member is gone, or is cut off from the others.
func TestOneReachableEndpointIsEnough(t *testing.T) {
	for name, fault := range map[string]func(*cluster, *member){
		"gone":    (*cluster).halt,
		"cut off": func(c *cluster, m *member) { c.hold(m, true, true, false) },
	} {
		t.Run(name, func(t *testing.T) {
			inCluster(t, withoutFaults(3, 3), func(t *testing.T, c *cluster) {
				put(t, c.library, "k") // the client finds a cluster that works, and needn't search for another member
				cl := c.newLibraryOf(c.members[0].grpc())
				defer func() { _ = cl.Close() }()
				if err := read(t.Context(), cl); err != nil {
					t.Fatal(err)
				}
				time.Sleep(10 * time.Second) // all members have published their addresses
				fault(c, c.members[0])
				time.Sleep(time.Second)
				if err := read(t.Context(), cl); err != nil {
					t.Error(err)
				}
			})
		})
	}
}

// If clients can't reach the addresses that members advertise, they lose no time there. They find
// the next metasrv leader at their configured endpoints.
func TestClientsOfHiddenMembers(t *testing.T) {
	s := withoutFaults(3, 3)
	s.hidesAddresses = true
	inCluster(t, s, func(t *testing.T, c *cluster) {
		var endpoints []string
		for _, m := range c.members {
			endpoints = append(endpoints, m.grpc())
		}
		cl, err := client.New(client.Config{Endpoints: endpoints, DialOptions: c.dialOptions()})
		if err != nil {
			t.Fatal(err)
		}
		defer func() { _ = cl.Close() }()
		put(t, cl, "k")
		for range 6 {
			time.Sleep(time.Minute)
			i := c.leader(0)
			m := c.members[i]
			m.busy.Lock()
			c.crash(m)
			began := time.Now()
			put(t, cl, "k")
			t.Logf("%s until the next write", time.Since(began).Round(time.Millisecond))
			if took := time.Since(began); took > 3*client.DefaultAttemptTimeout {
				t.Errorf("%s until the next write", took.Round(time.Millisecond))
			}
			c.start(i)
			m.busy.Unlock()
		}
	})
}

// A member gets another raft address. Afterwards it forms a quorum with one other member.
func TestMemberVotesAtItsNewAddress(t *testing.T) {
	inCluster(t, withoutFaults(3, 3), func(t *testing.T, c *cluster) {
		put(t, c.library, "k")
		c.members[0].busy.Lock()
		defer c.members[0].busy.Unlock()
		if err := c.operator.update(t.Context(), rand.New(rand.NewPCG(c.schedule.seed, 0)), 0); err != nil {
			t.Fatal(err)
		}
		c.halt(c.members[1])
		if err := read(t.Context(), c.library); err != nil {
			t.Error(err)
		}
	})
}
