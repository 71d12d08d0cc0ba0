package sim

import (
	"context"
	"errors"
	"net"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm"
	"github.com/metasrv/metasrv/raftfsm/machine"
)

// passesReadyz reports whether /readyz of a machine passes.
func (c *autoCluster) passesReadyz(i int) bool {
	transport := &http.Transport{DisableKeepAlives: true, DialContext: func(ctx context.Context, _, addr string) (net.Conn, error) {
		return c.machines[i].host.Dial(ctx, addr)
	}}
	request, err := http.NewRequestWithContext(c.t.Context(), http.MethodGet, "http://"+ipOf(i)+":3/readyz", nil)
	c.check(err)
	response, err := transport.RoundTrip(request)
	c.check(err)
	defer response.Body.Close()
	return response.StatusCode == http.StatusOK
}

// hasMembers reports whether the metasrv leader knows exactly the members on these machines, and
// all of them vote.
func (c *autoCluster) hasMembers(machines ...int) bool {
	var want []string
	for _, i := range machines {
		want = append(want, c.id(i))
	}
	slices.Sort(want)
	return slices.Equal(c.voters(), want) && len(c.node(c.leader()).Members()) == len(want)
}

func (c *autoCluster) awaitMachines(machines ...int) {
	c.t.Helper()
	c.await("the members on the given machines", func() bool { return c.hasMembers(machines...) })
}

// wantVotersFor checks that the cluster has count voters after some time.
func (c *autoCluster) wantVotersFor(d time.Duration, count int) {
	c.t.Helper()
	time.Sleep(d)
	if voters := c.voters(); len(voters) != count {
		c.t.Fatalf("the voters are %v, want %d", voters, count)
	}
}

// inAutopilotCluster runs test with a cluster that has the expected number of members.
func inAutopilotCluster(t *testing.T, size int, test func(*testing.T, *autoCluster, *client.Client)) {
	inAutoCluster(t, func(t *testing.T, c *autoCluster) {
		c.config.Autopilot.ExpectedMembers = size
		c.bootstrap(size)
		cl := c.client()
		defer cl.Close()
		test(t, c, cl)
	})
}

func TestReplacedMachinesKeepTheMajority(t *testing.T) {
	inAutopilotCluster(t, 3, func(t *testing.T, c *autoCluster, cl *client.Client) {
		for old := range 3 {
			c.kill(old)
			c.start(3 + old)
			c.await("the new machine is ready", func() bool { return c.passesReadyz(3 + old) })
			if !c.hasMembers(old+1, old+2, old+3) {
				t.Fatalf("machine %d is ready, and the voters are %v", 3+old, c.voters())
			}
			put(t, cl, "k")
		}
	})
}

// The lost member has never published its version, so the cluster version can't rise before its
// removal.
func TestMachineThatIsLostAtTheBootstrapIsReplaced(t *testing.T) {
	inAutoCluster(t, func(t *testing.T, c *autoCluster) {
		c.config.Autopilot.ExpectedMembers = 3
		c.start(0, 1, 2)
		c.await("a leader", func() bool { return c.leader() >= 0 })
		others := slices.DeleteFunc([]int{0, 1, 2}, func(i int) bool { return i == c.leader() })
		kept := []int{c.leader(), others[0], 3}
		c.kill(others[1])
		time.Sleep(2 * time.Second)
		if version := c.node(kept[0]).Status().ClusterVersion; version >= machine.MemberPlanVersion {
			t.Fatalf("the cluster has version %d, so the member was lost too late", version)
		}
		c.start(3)
		c.awaitMachines(kept...)
		c.await("the cluster version rises", func() bool { return c.node(3).Status().ClusterVersion == machine.EntryVersion })
	})
}

func TestNewMachineMayStartBeforeTheOldOneEnds(t *testing.T) {
	inAutopilotCluster(t, 3, func(_ *testing.T, c *autoCluster, _ *client.Client) {
		c.start(3)
		c.await("the new machine is ready", func() bool { return c.passesReadyz(3) })
		c.wantVotersFor(30*time.Second, 4)
		c.kill(0)
		c.wantVotersFor(raftfsm.DefaultDeadMemberTimeout-time.Second, 4)
		c.awaitMachines(1, 2, 3)
	})
}

func TestPartitionRemovesNoMember(t *testing.T) {
	inAutopilotCluster(t, 5, func(_ *testing.T, c *autoCluster, _ *client.Client) {
		cut := slices.DeleteFunc([]int{0, 1, 2}, func(i int) bool { return i == c.leader() })[:2]
		for _, i := range cut {
			c.base.net.Cut(ipOf(i))
		}
		c.wantVotersFor(time.Minute, 5)
		for _, i := range cut {
			c.base.net.Heal(ipOf(i))
		}
		c.expectHealthy(5)
	})
}

func TestOneReplacementRemovesOneOfTwoDeadVoters(t *testing.T) {
	inAutopilotCluster(t, 5, func(_ *testing.T, c *autoCluster, _ *client.Client) {
		c.kill(3, 4)
		c.start(5)
		c.wantVotersFor(30*time.Second, 5)
		c.start(6)
		c.awaitMachines(0, 1, 2, 5, 6)
	})
}

func TestDeadVoterStaysWithoutTheSetting(t *testing.T) {
	inAutoCluster(t, func(_ *testing.T, c *autoCluster) {
		c.bootstrap(4)
		c.kill(3)
		c.wantVotersFor(30*time.Second, 4)
	})
}

func TestMachineThatDiesBeforeItsPromotionIsRemoved(t *testing.T) {
	inAutopilotCluster(t, 3, func(t *testing.T, c *autoCluster, cl *client.Client) {
		for _, id := range []string{raftfsm.NewMemberID("joining"), "not-started"} {
			_, err := cl.Maintenance().AddMember(t.Context(), &metasrvpb.AddMemberRequest{Id: id, RaftAddr: id + ":2", Promote: true})
			c.check(err)
		}
		time.Sleep(time.Minute)
		members := c.node(c.leader()).Members()
		if len(members) != 4 || members[3].Record.GetId() != "not-started" {
			t.Errorf("the members are %v, want the voters and the member that an operator has added", members)
		}
	})
}

func (c *autoCluster) reserveStop(cl *client.Client, i int) {
	c.t.Helper()
	c.await("a reservation", func() bool {
		resp, err := cl.Cluster().ReserveStop(c.t.Context(), &metasrvpb.ReserveStopRequest{MemberIds: []string{c.id(i)}, Holder: "a", DurationMs: 600_000})
		c.check(err)
		return resp.GetVerdict().GetOk()
	})
}

func TestMemberWithAReservedStopIsNotDead(t *testing.T) {
	inAutopilotCluster(t, 3, func(_ *testing.T, c *autoCluster, cl *client.Client) {
		c.start(3)
		c.awaitMachines(0, 1, 2, 3)
		c.reserveStop(cl, 0)
		c.kill(0)
		c.wantVotersFor(30*time.Second, 4)
		c.start(0)
		c.expectHealthy(4)
	})
}

func TestMembershipChangesKeepAReservedStopSafe(t *testing.T) {
	inAutopilotCluster(t, 3, func(t *testing.T, c *autoCluster, cl *client.Client) {
		followers := slices.DeleteFunc([]int{0, 1, 2}, func(i int) bool { return i == c.leader() })
		reserved, other := followers[0], followers[1]
		c.reserveStop(cl, reserved)
		list, err := cl.Cluster().ListMembers(t.Context(), &metasrvpb.ListMembersRequest{})
		if r := list.GetStopReservations(); len(r) != 1 || r[0].GetMemberId() != c.id(reserved) {
			t.Errorf("the reservations are %v, %v", r, err)
		}
		_, removal := cl.Maintenance().RemoveMember(t.Context(), &metasrvpb.RemoveMemberRequest{Id: c.id(other), Shrink: true, Force: true})
		_, move := cl.Maintenance().UpdateMember(t.Context(), &metasrvpb.UpdateMemberRequest{Id: c.id(other), RaftAddr: "elsewhere:2"})
		for _, err := range []error{removal, move} {
			if !errors.Is(err, metasrv.ErrQuorumAtRisk) || !strings.Contains(err.Error(), "--release") {
				t.Errorf("a change of the other voter: %v", err)
			}
		}

		c.wipe(other)
		c.start(other)
		c.expectWait("is reserved", other)
		c.start(reserved)
		c.expectHealthy(3)
	})
}

func TestRemovalThatLeavesAMajorityIgnoresAReservedStop(t *testing.T) {
	inAutopilotCluster(t, 5, func(t *testing.T, c *autoCluster, cl *client.Client) {
		c.reserveStop(cl, 3)
		_, err := cl.Maintenance().RemoveMember(t.Context(), &metasrvpb.RemoveMemberRequest{Id: c.id(4)})
		c.check(err)
	})
}
