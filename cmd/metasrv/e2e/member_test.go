package e2e

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"sync"
	"testing"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// writer writes keys without a pause, and counts the acknowledged writes.
type writer struct {
	stop context.CancelFunc
	wg   sync.WaitGroup
	n    int
}

func startWriter(t *testing.T, cl *client.Client) *writer {
	ctx, cancel := context.WithCancel(t.Context())
	w := &writer{stop: cancel}
	w.wg.Go(func() {
		for ctx.Err() == nil {
			_, err := cl.Store().Put(ctx, &metasrvpb.PutRequest{Key: fmt.Appendf(nil, "w%07d", w.n), Value: []byte("v")})
			switch {
			case err == nil:
				w.n++
			case ctx.Err() == nil:
				t.Errorf("put %d: %v", w.n, err)
				return
			}
		}
	})
	return w
}

// end stops the writer, and checks that every acknowledged write is there.
func (w *writer) end(t *testing.T, cl *client.Client) {
	t.Helper()
	w.stop()
	w.wg.Wait()
	if w.n == 0 {
		t.Error("nothing was written")
	}
	resp, err := cl.Store().Range(t.Context(), &metasrvpb.RangeRequest{Key: []byte("w"), RangeEnd: []byte("x")})
	if err != nil {
		t.Fatal(err)
	}
	if len(resp.Kvs) < w.n {
		t.Errorf("%d keys are there, %d were acknowledged", len(resp.Kvs), w.n)
	}
}

// promote promotes a member when it has caught up.
func promote(t *testing.T, cl *client.Client, id string) {
	t.Helper()
	eventually(t, id+" is promoted", func() bool {
		_, err := cl.Maintenance().PromoteMember(t.Context(), &metasrvpb.PromoteMemberRequest{Id: id})
		if err != nil && !errors.Is(err, metasrv.ErrMemberNotCaughtUp) {
			t.Fatal(err)
		}
		return err == nil
	})
}

// A machine is replaced while clients write. Its member is killed, and its data folder is lost. The
// member can't come back with its old id. A new member joins, catches up and becomes a voter, and
// the old one is removed. Finally the metasrv leader is removed. It hands over the leadership
// first, and then ends by itself.
func TestMemberIsReplaced(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	cl := c.client()
	w := startWriter(t, cl)
	lost := c.follower()
	c.kill(lost)
	if err := os.RemoveAll(lost.Dir); err != nil {
		t.Fatal(err)
	}
	c.start(lost)
	<-lost.Done()
	if !strings.Contains(lost.log(t), "its data is lost, and it must not vote again") {
		t.Errorf("a member without its data ended with\n%s", lastLines(lost.log(t), 3))
	}

	m4 := c.join("m4")
	eventually(t, "m4 says what it waits for", func() bool {
		return strings.Contains(m4.log(t), "metactl member add m4 --raft-addr "+m4.Raft)
	})
	if _, err := cl.Maintenance().AddMember(t.Context(), &metasrvpb.AddMemberRequest{Id: "m4", RaftAddr: m4.Raft}); err != nil {
		t.Fatal(err)
	}
	promote(t, cl, "m4")
	if _, err := cl.Maintenance().RemoveMember(t.Context(), &metasrvpb.RemoveMemberRequest{Id: lost.ID}); err != nil {
		t.Fatal(err)
	}

	leader := c.leader()
	if _, err := cl.Maintenance().RemoveMember(t.Context(), &metasrvpb.RemoveMemberRequest{Id: leader.ID, Shrink: true}); err != nil {
		t.Fatal(err)
	}
	<-leader.Done()
	if !strings.Contains(leader.log(t), "was removed from the cluster") {
		t.Errorf("a removed member ended with\n%s", lastLines(leader.log(t), 3))
	}
	const ended = 3 // the exit code after which systemd doesn't restart a member
	if code := leader.State().ExitCode(); code != ended {
		t.Errorf("a removed member ended with the exit code %d, want %d", code, ended)
	}
	c.start(leader)
	<-leader.Done()
	if code := leader.State().ExitCode(); code != ended {
		t.Errorf("the next start of a removed member ended with the exit code %d, want %d", code, ended)
	}
	w.end(t, cl)

	members, err := cl.Cluster().ListMembers(t.Context(), &metasrvpb.ListMembersRequest{})
	if err != nil {
		t.Fatal(err)
	}
	var ids []string
	for _, m := range members.Members {
		if !m.Voter {
			t.Errorf("%s does not vote", m.Id)
		}
		ids = append(ids, m.Id)
	}
	if len(ids) != 2 || ids[1] != "m4" {
		t.Errorf("the members are %v", ids)
	}
}
