package sim

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/metasrv/metasrv/internal/devtools/suite"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm"
)

func TestAutoClusterGrows(t *testing.T) {
	inAutoCluster(t, func(t *testing.T, c *autoCluster) {
		c.setInitialMembers(1)
		c.config.ExpectedClusterID = c.bootstrap(1)
		c.setInitialMembers(3)
		c.start(1, 2)
		c.expectHealthy(3)
		c.start(3, 4)
		c.expectHealthy(5)
		for i := 3; i < 5; i++ {
			_, err := c.node(c.leader()).RemoveMember(t.Context(), c.id(i), raftfsm.RemoveMemberOptions{}, raftfsm.MemberChangeOptions{})
			c.check(err)
		}
		c.wipe(3, 4)
		c.start(3, 4)
		c.expectHealthy(5)
	})
}

func TestAutoBootstrapNeedsAllPeers(t *testing.T) {
	inAutoCluster(t, func(t *testing.T, c *autoCluster) {
		c.start(0, 1)
		c.expectWait("10.0.0.3:2 does not answer", 0, 1)
		c.dnsDown.Store(true)
		c.start(2)
		c.expectWait("members:2 of --peers can't be resolved", 0, 1, 2)
		c.machines[3].inDNS.Store(true)
		c.dnsDown.Store(false)
		c.expectWait("10.0.0.4:2 does not answer", 0, 1, 2)
		c.start(3)
		c.awaitVoters(4)
	})
}

// One member misses the bootstrap, and another loses its folder before it has published a record.
func TestAutoBootstrapIsFinishedLater(t *testing.T) {
	inAutoCluster(t, func(t *testing.T, c *autoCluster) {
		c.start(0)
		time.Sleep(400 * time.Millisecond)
		c.start(1, 2)
		c.await("the bootstrap", func() bool { return c.node(0).Status().Waiting == "" })
		c.wipe(2)
		c.start(1, 2)
		c.awaitVoters(3)
	})
}

func TestAutoTakesOverAnExistingCluster(t *testing.T) {
	inAutoCluster(t, func(t *testing.T, c *autoCluster) {
		auto := c.config
		c.config.InitialClusterState, c.config.Peers, c.config.ReplaceLostMember = raftfsm.ClusterNew, nil, false
		c.bootstrap(3)
		c.config = auto
		c.start(3)
		c.expectWait("adds no members by itself", 3)
		c.start(0, 1, 2)
		c.expectHealthy(4)
		if id := c.id(0); id != "m0" {
			t.Errorf("member m0 has become %s", id)
		}
	})
}

func TestAutoKeepsClustersApart(t *testing.T) {
	inAutoCluster(t, func(t *testing.T, c *autoCluster) {
		id := c.bootstrap(3)
		c.config.ExpectedClusterID = 2
		c.start(3)
		c.expectWait(fmt.Sprint("belongs to cluster ", id), 3)
		c.kill(2)
		if err := c.tryStart(2); err == nil || !strings.Contains(err.Error(), "but cluster 2 is expected") {
			t.Errorf("a start on the folder of another cluster: %v", err)
		}
		c.config.ExpectedClusterID, c.config.InitialCluster = 0, []raftfsm.Server{{ID: "m4", RaftAddr: ipOf(4) + ":2"}}
		c.start(4)
		c.expectWait("has no address of the cluster", 4)
	})
}

func TestAutoReplacementHasConditions(t *testing.T) {
	inAutoCluster(t, func(t *testing.T, c *autoCluster) {
		c.bootstrap(3)
		c.kill(0)
		oldFolder := c.machines[0].folder
		c.wipe(0)
		c.config.ReplaceLostMember = false
		c.start(0)
		c.expectWait("--replace-lost-member", 0)

		c.config.ReplaceLostMember = true
		c.kill(1)
		c.start(0)
		c.expectWait("Start a majority", 0)

		c.dnsDown.Store(true)
		c.start(1)
		c.expectHealthy(3)

		c.kill(0)
		c.machines[0].folder = oldFolder
		c.start(0)
		c.await("the end of the replaced member", func() bool {
			_, ended := errors.AsType[raftfsm.MembershipEndedError](c.node(0).Err())
			return ended
		})
	})
}

// An empty member that advertises the address of a running member doesn't replace that member.
func TestAutoReplacesNoRunningMember(t *testing.T) {
	inAutoCluster(t, func(t *testing.T, c *autoCluster) {
		c.bootstrap(3)
		c.config.AdvertiseRaftAddr = ipOf(1) + ":2"
		c.start(3)
		c.expectWait("no other member has this address", 3)
		c.expectHealthy(3)
	})
}

func TestAutoReplacesOneMemberAtATime(t *testing.T) {
	inAutoCluster(t, func(t *testing.T, c *autoCluster) {
		c.bootstrap(5)
		c.wipe(1, 3)
		c.start(1, 3)
		c.await("both replacements", func() bool {
			if voters := c.voters(); len(voters) == 3 {
				t.Fatalf("two replacements run at once: the voters are %v", voters)
			}
			return c.areVoters(5)
		})
		c.expectHealthy(5)
	})
}

func TestAutoReplacementGoesOn(t *testing.T) {
	suite.Simulation(t)
	faults := map[string]func(*autoCluster){
		"kill":        func(c *autoCluster) { c.start(0) },
		"leader kill": func(c *autoCluster) { c.start(c.leader()) },
		"second loss": func(c *autoCluster) {
			c.wipe(0)
			c.start(0)
		},
	}
	steps := map[string]func(c *autoCluster, members []raftfsm.Member) bool{
		"removal": func(_ *autoCluster, members []raftfsm.Member) bool { return len(members) == 2 },
		"addition": func(_ *autoCluster, members []raftfsm.Member) bool {
			return slices.ContainsFunc(members, func(m raftfsm.Member) bool { return !m.Voter })
		},
		"first entries": func(c *autoCluster, _ []raftfsm.Member) bool { return c.node(0).Status().AppliedIndex > 0 },
	}
	for faultName, fault := range faults {
		for stepName, reached := range steps {
			t.Run(faultName+" at "+stepName, func(t *testing.T) {
				inAutoCluster(t, func(t *testing.T, c *autoCluster) {
					c.bootstrap(3)
					c.base.net.Delay(ipOf(1), ipOf(2), 20*time.Millisecond) // each step takes time
					c.wipe(0)
					c.start(0)
					c.await(stepName, func() bool { return c.leader() >= 0 && reached(c, c.node(c.leader()).Members()) })
					fault(c)
					c.expectHealthy(3)
				})
			})
		}
	}
}

// With stale DNS, dials to the new member hang, while its own dials succeed.
func TestAutoReplacementOutlastsStaleDNS(t *testing.T) {
	inAutoCluster(t, func(t *testing.T, c *autoCluster) {
		c.bootstrap(3)
		c.wipe(0)
		c.staleAddr.Store(new(ipOf(0) + ":2"))
		c.start(0)
		time.Sleep(20 * time.Second)
		c.expectWait("check DNS", 0)
		c.staleAddr.Store(nil)
		c.expectHealthy(3)
	})
}

func TestCallsTakeTheNameOfAMember(t *testing.T) {
	inAutoCluster(t, func(t *testing.T, c *autoCluster) {
		c.bootstrap(3)
		cl, ctx, names := c.client(), t.Context(), []string{"m1"}
		defer cl.Close()
		time.Sleep(5 * time.Second) // all members have reported to the leader
		_, err := cl.Cluster().CheckStop(ctx, &metasrvpb.CheckStopRequest{MemberIds: names})
		c.check(err)
		_, err = cl.Cluster().ReserveStop(ctx, &metasrvpb.ReserveStopRequest{MemberIds: names, DurationMs: 60_000, Holder: "test"})
		c.check(err)
		if response, err := cl.Cluster().ReleaseStop(ctx, &metasrvpb.ReleaseStopRequest{MemberIds: names}); response.GetReleased() != 1 {
			t.Errorf("release: %v, %v", response, err)
		}
		_, err = cl.Maintenance().PromoteMember(ctx, &metasrvpb.PromoteMemberRequest{Id: "m1"})
		c.check(err)
		_, err = cl.Maintenance().UpdateMember(ctx, &metasrvpb.UpdateMemberRequest{Id: "m1", RaftAddr: ipOf(1) + ":2"})
		c.check(err)
		if response, err := cl.Maintenance().TransferLeadership(ctx, &metasrvpb.TransferLeadershipRequest{Id: "m1"}); response.GetId() != c.id(1) {
			t.Errorf("transfer: %v, %v", response, err)
		}
		if _, err := cl.Maintenance().RemoveMember(ctx, &metasrvpb.RemoveMemberRequest{Id: "m2", Shrink: true}); err == nil {
			t.Error("a member was removed by its name")
		}
	})
}

func TestAutoReplacementIsAudited(t *testing.T) {
	inAutoCluster(t, func(t *testing.T, c *autoCluster) {
		c.config.AuditLog = "log"
		c.bootstrap(3)
		lost := c.id(0)
		c.wipe(0)
		c.start(0)
		c.expectHealthy(3)
		cl := c.client()
		defer cl.Close()
		response, err := metasrvpb.NewAuditClient(cl).ListCalls(t.Context(), &metasrvpb.ListCallsRequest{Method: "member"})
		c.check(err)
		var got []string
		for _, call := range response.GetCalls() {
			got = append(got, strings.Join([]string{call.Address, call.Method, call.Object, call.Outcome}, ", "))
		}
		want := []string{"10.0.0.1, Peer/AddMember, member " + c.id(0) + ", OK", "10.0.0.1, Peer/RemoveMember, member " + lost + ", OK"}
		if !slices.Equal(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
	})
}

func TestAutoRefusesACopiedFolder(t *testing.T) {
	inAutoCluster(t, func(t *testing.T, c *autoCluster) {
		c.setInitialMembers(1)
		c.bootstrap(1)
		synctest.Wait()
		c.check(os.CopyFS(c.machines[1].folder, os.DirFS(c.machines[0].folder)))
		if err := c.tryStart(1); err == nil || !strings.HasSuffix(err.Error(), "an empty data folder, and it joins by itself") {
			t.Fatalf("a start on a copy: %v", err)
		}
		c.wipe(1)
		c.start(1)
		c.expectHealthy(2)
	})
}
