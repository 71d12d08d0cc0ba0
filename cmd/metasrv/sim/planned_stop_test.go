package sim

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// rolesOf returns the metasrv leader and its followers, once all members have reported to it.
func rolesOf(t *testing.T, c *cluster) (leader *member, followers []*member) {
	t.Helper()
	time.Sleep(10 * time.Second)
	status, err := metasrvpb.NewClusterClient(c.members[0].conn).Status(t.Context(), &metasrvpb.StatusRequest{})
	i := slices.IndexFunc(c.members, func(m *member) bool { return m.id == status.GetLeader().GetId() })
	if i < 0 {
		t.Fatalf("there is no metasrv leader: %v, %v", status, err)
	}
	return c.members[i], slices.Delete(slices.Clone(c.members), i, i+1)
}

func TestMemberThatWasJustCutOffDoesNotCount(t *testing.T) {
	inCluster(t, withoutFaults(3, 3), func(t *testing.T, c *cluster) {
		leader, followers := rolesOf(t, c)
		for _, m := range followers {
			c.net.Delay(leader.ip, m.ip, 40*time.Millisecond)
			c.net.Delay(m.ip, leader.ip, 40*time.Millisecond)
		}
		api := metasrvpb.NewClusterClient(leader.conn)
		wantVerdict := func(stopping *member, reason string, limit time.Duration) {
			t.Helper()
			began := time.Now()
			resp, err := api.CheckStop(t.Context(), &metasrvpb.CheckStopRequest{MemberIds: []string{stopping.id}})
			if v := resp.GetVerdict(); err != nil || v.Ok != (reason == "") || !strings.Contains(fmt.Sprint(v.Reasons), reason) {
				t.Errorf("stop of %s: got %v, %v, want the reason %q", stopping.id, v, err, reason)
			}
			if took := time.Since(began); took > limit {
				t.Errorf("stop of %s: the verdict took %s", stopping.id, took)
			}
		}
		stays, cut := followers[0], followers[1]
		wantVerdict(stays, "", time.Second)

		c.net.Hold(leader.ip, cut.ip)
		defer c.net.Release(leader.ip, cut.ip)
		wantVerdict(stays, cut.id+" is not ready, because it doesn't respond", 3*time.Second)
		wantVerdict(cut, "", time.Second)
		list, err := api.ListMembers(t.Context(), &metasrvpb.ListMembersRequest{ProbeMemberIds: []string{stays.id, cut.id}})
		if err != nil {
			t.Fatal(err)
		}
		for _, m := range list.Members {
			if (m.SilentMs > 0) != (m.Id == cut.id) {
				t.Errorf("member %s is silent for %d ms", m.Id, m.SilentMs)
			}
		}
	})
}

func TestZonesOfMembersAreKnownWhileTheyAreSilent(t *testing.T) {
	inCluster(t, withoutFaults(3, 3), func(t *testing.T, c *cluster) {
		leader, followers := rolesOf(t, c)
		c.halt(leader)
		time.Sleep(10 * time.Second)
		list, err := metasrvpb.NewClusterClient(followers[0].conn).ListMembers(t.Context(), &metasrvpb.ListMembersRequest{})
		if err != nil {
			t.Fatal(err)
		}
		for i, m := range list.Members {
			if want := fmt.Sprint("zone-", i); m.GetZone() != want {
				t.Errorf("member %s has the zone %q, want %q", m.Id, m.GetZone(), want)
			}
		}
	})
}

// wantStopVerdict checks the verdict on the stop of one member. An empty reason stands for a yes.
func wantStopVerdict(t *testing.T, leader, stopping *member, reason string) {
	t.Helper()
	resp, err := metasrvpb.NewClusterClient(leader.conn).CheckStop(t.Context(), &metasrvpb.CheckStopRequest{MemberIds: []string{stopping.id}})
	if err != nil {
		t.Fatal(err)
	}
	if v := resp.GetVerdict(); v.Ok != (reason == "") || !strings.Contains(fmt.Sprint(v.Reasons), reason) {
		t.Errorf("stop of %s: got %v, want the reason %q", stopping.id, v, reason)
	}
}

func TestMemberBehindStalledLinkDoesNotCount(t *testing.T) {
	inCluster(t, withoutFaults(3, 3), func(t *testing.T, c *cluster) {
		leader, followers := rolesOf(t, c)
		c.net.DropLarge(leader.ip, followers[0].ip, 1400)
		defer c.net.DropLarge(leader.ip, followers[0].ip, 0)
		put := &metasrvpb.PutRequest{Key: []byte("large"), Value: make([]byte, 4000)}
		if _, err := metasrvpb.NewStoreClient(leader.conn).Put(t.Context(), put); err != nil {
			t.Fatal(err)
		}
		time.Sleep(4 * time.Second)
		wantStopVerdict(t, leader, followers[1], "stalled")
		wantStopVerdict(t, leader, followers[0], "")
	})
}

func TestLinkThatWasJustCutDoesNotCount(t *testing.T) {
	inCluster(t, withoutFaults(3, 3), func(t *testing.T, c *cluster) {
		leader, followers := rolesOf(t, c)
		began := time.Now()
		wantStopVerdict(t, leader, leader, "")
		if took := time.Since(began); took > 500*time.Millisecond {
			t.Errorf("the yes took %s", took)
		}

		c.net.Hold(followers[0].ip, followers[1].ip)
		defer c.net.Release(followers[0].ip, followers[1].ip)
		wantStopVerdict(t, leader, leader, "links between them are down")
		wantStopVerdict(t, leader, followers[0], "")
	})
}

func TestNoMemberMayFailWhileALinkIsDown(t *testing.T) {
	inCluster(t, withoutFaults(3, 3), func(t *testing.T, c *cluster) {
		leader, followers := rolesOf(t, c)
		wantFailures := func(want uint32) {
			t.Helper()
			resp, err := metasrvpb.NewClusterClient(leader.conn).GetHealth(t.Context(), &metasrvpb.GetHealthRequest{})
			if err != nil {
				t.Fatal(err)
			}
			if resp.MemberFailures != want {
				t.Errorf("%d members may fail, want %d", resp.MemberFailures, want)
			}
		}
		wantFailures(1)
		c.net.Hold(followers[0].ip, followers[1].ip)
		time.Sleep(5 * time.Second)
		wantFailures(0)
		c.net.Release(followers[0].ip, followers[1].ip)
		time.Sleep(5 * time.Second)
		wantFailures(1)
	})
}
