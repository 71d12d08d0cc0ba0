package raftfsm

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/metasrv/metasrv"
	peerpb "github.com/metasrv/metasrv/proto/metasrv/peer/v1"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
)

// The record of another member may have unknown fields, which must not stop this version. Records
// of non-members are refused.
func TestPublishTakesOnlyWhatItKnows(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3)
		at, leader := c.leader()
		other := c.servers[(at+1)%3]
		c.stop((at + 1) % 3) // or it would publish its own record again
		synctest.Wait()
		publish := func(member *storagepb.MemberRecord) *peerpb.Response {
			return leader.handlePeerRequest(within(t, 10*time.Second), &peerpb.Request{
				Request: &peerpb.Request_Publish{Publish: &peerpb.PublishRequest{Member: member}},
			})
		}
		newer := &storagepb.MemberRecord{Id: other.ID, RaftAddr: other.RaftAddr, GrpcAddr: "new:1"}
		newer.ProtoReflect().SetUnknown(protowire.AppendVarint(protowire.AppendTag(nil, 900, protowire.VarintType), 1))
		if r := publish(newer); r.Error != "" {
			t.Errorf("the record of a newer version was refused: %s", r.Error)
		}
		for _, stranger := range []*storagepb.MemberRecord{
			nil, {Id: "x", RaftAddr: other.RaftAddr}, {Id: other.ID, RaftAddr: "elsewhere:1"},
		} {
			if r := publish(stranger); !strings.Contains(r.Error, "is not a member of this cluster") {
				t.Errorf("the stranger %v is answered with %q", stranger, r.Error)
			}
		}
		for _, n := range c.nodes {
			if n != nil && n.Err() != nil {
				t.Error(n.Err())
			}
		}
		if record, _ := leader.group.publishedRecord(other.ID); record.GetGrpcAddr() != "new:1" {
			t.Errorf("the record is %v", record)
		}
	})
}

// A metasrv leader of an earlier version omits unknown fields of a member's record. The member must
// not publish its record forever.
func TestRecordIsPublishedOnceToAnOlderVersion(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3)
		at, leader := c.leader()
		newer := (at + 1) % 3
		c.stop(newer)
		c.configure = func(_ int, cfg *Config) {
			cfg.Member.HttpAddr = "new:1"
			cfg.Member.ProtoReflect().SetUnknown(protowire.AppendVarint(protowire.AppendTag(nil, 900, protowire.VarintType), 1))
		}
		c.start(newer)
		eventually(t, "its record is there", func() bool {
			record, _ := leader.group.publishedRecord(c.servers[newer].ID)
			return record.GetHttpAddr() == "new:1"
		})
		time.Sleep(10 * memberRecordPublishInterval)
		index := leader.Status().AppliedIndex
		time.Sleep(time.Minute)
		if now := leader.Status().AppliedIndex; now != index {
			t.Errorf("%d entries were written in a minute in which nothing changed", now-index)
		}
	})
}

// Rule 1: a member that lost its data doesn't vote again under its old id.
func TestMemberWithoutItsDataIsRefused(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3)
		at, _ := c.leader()
		lost := (at + 1) % 3
		for _, n := range c.nodes {
			eventually(t, "every member knows every other", func() bool {
				for _, s := range c.servers {
					if _, ok := n.group.publishedRecord(s.ID); !ok {
						return false
					}
				}
				return true
			})
		}
		c.stop(lost)
		if err := os.RemoveAll(c.folder(lost)); err != nil {
			t.Fatal(err)
		}
		if n, err := Open(c.config(lost)); err == nil || !strings.Contains(err.Error(), "its data is lost") {
			t.Errorf("a member without its data was started: %v", err)
			if n != nil {
				_ = n.Close(context.Background())
			}
		}
	})
}

// A member that is started at another address than the cluster knows returns an error.
func TestChangedAddressIsRefused(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3)
		c.leader()
		c.stop(0)
		cfg := c.config(0)
		cfg.RaftAddr, cfg.Member.RaftAddr = "elsewhere:1", "elsewhere:1"
		cfg.Network = c.net.Host("elsewhere:1")
		cfg.InitialCluster = nil
		cfg.InitialClusterState = ClusterExisting
		if _, err := Open(cfg); err == nil || !strings.Contains(err.Error(), "knows member a at a:3003") {
			t.Errorf("started under another address: %v", err)
		}
	})
}

// A member reports when it has caught up with the cluster.
func TestMembersCatchUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3)
		at, leader := c.leader()
		if _, err := put(within(t, time.Minute), leader, "x", "1"); err != nil {
			t.Fatal(err)
		}
		other := (at + 1) % 3
		c.stop(other)
		n := c.start(other)
		eventually(t, "the restarted member has caught up", func() bool { return n.Status().CaughtUp })
		if got := get(n.View(), "x"); got != "1" {
			t.Errorf("it has caught up, but has x=%s", got)
		}
	})
}

// Rule 1: a member that has its state but not its log has lost its vote, too. It must not vote
// again.
func TestStateWithoutItsLogIsRefused(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1)
		_, n := c.leader()
		if _, err := put(within(t, time.Minute), n, "x", "1"); err != nil {
			t.Fatal(err)
		}
		c.stop(0)
		if err := os.Remove(filepath.Join(c.folder(0), "raft.db")); err != nil {
			t.Fatal(err)
		}
		for _, says := range []string{"its log is missing", "but there is no log"} {
			if n, err := Open(c.config(0)); err == nil || !strings.Contains(err.Error(), says) {
				t.Errorf("a member without its log was started: %v", err)
				if n != nil {
					_ = n.Close(context.Background())
				}
			}
			// The next round tests a member that was added to a cluster, and has bootstrapped none.
			if err := os.RemoveAll(filepath.Join(c.folder(0), memberFileName)); err != nil {
				t.Fatal(err)
			}
			if err := os.RemoveAll(filepath.Join(c.folder(0), "raft.db")); err != nil {
				t.Fatal(err)
			}
		}
	})
}

// The wrong process may respond at the address of a member: a member of another cluster, or another
// member of this one. Its term proves nothing, and its hashes are not compared.
func TestStrangerAtAnAddressIsNotHeard(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3)
		at, leader := c.leader()
		b, third := (at+1)%3, (at+2)%3
		eventually(t, "the other members answer", func() bool {
			return len(leader.hashes.fetchPeerHashes(t.Context(), leader.group.configuration().Servers)) == 2
		})
		others, need := otherVotersForQuorum(leader.group.voters(), leader.cfg.MemberID)
		term := leader.group.raft.CurrentTerm()
		c.stop(b)
		c.stop(third)
		cfg := c.config(b)
		cfg.DataDir, cfg.InitialCluster = t.TempDir(), []Server{c.servers[b]}
		stranger, err := Open(cfg)
		if err != nil {
			t.Fatal(err)
		}
		c.nodes[b] = stranger
		eventually(t, "the other cluster has a leader", func() bool { _, leads := stranger.Leadership(); return leads })
		term = max(term, stranger.group.raft.CurrentTerm()) // the term would count as a confirmation
		if err := leader.readIndex.confirmWithAllVoters(within(t, 10*time.Second), others, need, term); !errors.Is(err, metasrv.ErrNotReady) {
			t.Errorf("a member of another cluster has confirmed the leadership (error: %v)", err)
		}
		if reports := leader.hashes.fetchPeerHashes(t.Context(), leader.group.configuration().Servers); len(reports) != 0 {
			t.Errorf("a member of another cluster was compared with: %v", reports)
		}
		_, err = leader.peers.client.Call(t.Context(), cfg.RaftAddr, leader.readIndex.barrierRequest(cfg.MemberID))
		if err == nil || !strings.Contains(err.Error(), "belongs to cluster") {
			t.Errorf("a member of another cluster was asked for a barrier: %v", err)
		}
		_, err = stranger.peers.client.Call(t.Context(), cfg.RaftAddr, stranger.readIndex.barrierRequest("x"))
		if err == nil || !strings.Contains(err.Error(), "this is member") {
			t.Errorf("another member than the one that was asked answers: %v", err)
		}
	})
}

// A member that continues with its data ignores the settings for a new member.
func TestInitialClusterCountsForANewMemberOnly(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3)
		c.leader()
		c.stop(0)
		c.configure = func(_ int, cfg *Config) { cfg.InitialCluster = []Server{{ID: "other", RaftAddr: "other:3003"}} }
		n := c.start(0)
		eventually(t, "the restarted member has caught up", func() bool { return n.Status().CaughtUp })

		c.stop(1)
		cfg := c.config(1)
		cfg.DataDir = t.TempDir()
		if _, err := Open(cfg); err == nil || !strings.Contains(err.Error(), `doesn't name this member "b"`) {
			t.Errorf("a new member that is no initial member started: %v", err)
		}
	})
}
