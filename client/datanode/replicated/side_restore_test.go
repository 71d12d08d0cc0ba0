package replicated

import (
	"bytes"
	"context"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/client/datanode"
	"github.com/metasrv/metasrv/client/datanode/conns"
	"github.com/metasrv/metasrv/client/datanode/shared"
	"github.com/metasrv/metasrv/client/frontend"
	"github.com/metasrv/metasrv/internal/devtools/membertest"
	"github.com/metasrv/metasrv/internal/devtools/storetest"
	datanodepb "github.com/metasrv/metasrv/proto/metasrv/datanode/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/server"
)

const sideMemberHost, sideNodeHost, sideFrontendHost = "10.0.1.100", "10.0.1.3", "10.0.1.200"

// copyFolder returns a copy of n on another address, which doesn't run yet.
func (c *cluster) copyFolder(n *node) *node {
	copied := &node{id: n.id, ip: sideNodeHost, dir: c.t.TempDir()}
	n.stop()
	c.must(os.CopyFS(copied.dir, os.DirFS(n.dir)))
	c.start(n)
	c.awaitInSync()
	return copied
}

// restoreBeside starts a second cluster from a backup and one datanode, and returns its client.
func (c *cluster) restoreBeside(backup []byte, copied *node, rehearsal bool) (side *Client, stop func()) {
	cfg := membertest.Config(c.t, c.net.Host(sideMemberHost), sideMemberHost)
	cfg.Rehearsal = rehearsal
	found, err := server.RestoreFrom(&cfg, bytes.NewReader(backup), "backup")
	c.must(err)
	member := membertest.Start(c.t, cfg)
	run := c.run
	c.run = func(ctx context.Context, cfg Config) error {
		cfg.Metasrv.Endpoints = []string{member.GRPCAddr()}
		return run(ctx, cfg)
	}
	c.start(copied)
	c.run = run
	own := c.clientConfig(c.net.Host(sideFrontendHost))
	own.Endpoints = []string{member.GRPCAddr()}
	side, err = ClientConfig{Metasrv: own, DialOptions: own.DialOptions, StreamWrites: true}.NewClient()
	c.must(err)
	time.Sleep(30 * time.Second)
	_, err = side.Metasrv().Maintenance().EndQuarantine(c.t.Context(), &metasrvpb.EndQuarantineRequest{ClusterId: found.ClusterID, AcceptDataLoss: true})
	c.must(err)
	time.Sleep(20 * time.Second)
	return side, func() {
		side.Close()
		c.kill(copied)
		c.must(member.Close())
	}
}

func TestRestoreBesideClusterDoesNotHarmIt(t *testing.T) {
	simulate(t, 1, func(t *testing.T, c *cluster) {
		c.count(2, nil)
		copied := c.copyFolder(c.nodes[2])
		backup := c.backUp()
		c.count(2, nil)
		_, stop := c.restoreBeside(backup, copied, false)
		defer stop()
		if got := c.notices(); !strings.Contains(got, "refused requests from a restored copy of this cluster: node 3 at "+sideNodeHost) {
			t.Errorf("the notices don't name the sender: %q", got)
		}
		c.count(1, nil)
		c.wantOnEachNode("5")
	})
}

func TestRehearsalReadsOldRowsAndSendsNothingToCluster(t *testing.T) {
	simulate(t, 1, func(t *testing.T, c *cluster) {
		c.count(2, nil)
		leader, _ := c.rolesOfFirstRegion()
		c.kill(leader) // the copy resumes leading, with the addresses of the followers
		copied := c.copyFolder(leader)
		backup := c.backUp()
		c.count(2, nil)
		side, stop := c.restoreBeside(backup, copied, true)
		defer stop()
		if got, err := side.Read(t.Context(), "t", "k", nil); string(got) != "2" {
			t.Errorf("the rehearsal has %q (%v), want 2", got, err)
		}
		if saved, err := side.BackupTable(t.Context(), "t", c.newStore(), oneAtATime); !saved.Manifest.GetRehearsal() {
			t.Errorf("the rehearsal's backup is not marked (%v)", err)
		}
		if got := c.notices(); strings.Contains(got, "restored copy") {
			t.Errorf("the rehearsal has sent requests: %q", got)
		}
	})
}

// rehearseOnStore starts a rehearsal with one datanode on store, and returns its client.
func (c *sharedCluster) rehearseOnStore(store shared.Store) (side *Client, stop func()) {
	c.run = func(ctx context.Context, cfg Config) error {
		cfg.Dir = ""
		return RunShared(ctx, cfg, store, func(datanode.ReplicaInfo) counters { return counters{} })
	}
	return c.restoreBeside(c.backUp(), &node{id: 4, ip: sideNodeHost}, true)
}

func TestRehearsalLeavesRealSharedStoreAlone(t *testing.T) {
	simulateShared(t, 1, func(t *testing.T, c *sharedCluster) {
		c.count(1, nil)
		side, stop := c.rehearseOnStore(&c.store)
		defer stop()
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		defer cancel()
		if _, err := side.Write(ctx, "t", "k", nil); err == nil {
			t.Error("the rehearsal has written to the real store")
		}
		if got := c.count(1, nil); got != "2" {
			t.Errorf("the count is %s, want 2", got)
		}
	})
}

func TestRehearsalUsesMarkedCopyOfSharedStore(t *testing.T) {
	simulateShared(t, 1, func(t *testing.T, c *sharedCluster) {
		c.count(1, nil)
		var copied storetest.Memory
		objects, err := shared.ListAll(t.Context(), &c.store, "", "")
		c.must(err)
		for _, o := range objects {
			data, err := c.store.Get(t.Context(), o.Key)
			c.must(err)
			c.must(copied.Create(t.Context(), o.Key, data))
		}
		c.must(copied.Create(t.Context(), "store-location", []byte("rehearsal\n")))
		side, stop := c.rehearseOnStore(&copied)
		defer stop()
		if got, err := side.Write(t.Context(), "t", "k", nil); string(got) != "2" {
			t.Errorf("the rehearsal counts %q (%v), want 2", got, err)
		}
	})
}

// writeWithStamp sends a write to the leader of the first region, as a frontend of a copy would.
func (c *cluster) writeWithStamp(stamp *metasrvpb.IncarnationStamp) error {
	route, err := c.frontend.Routes().Fresh(c.t.Context(), frontend.TableName("t"))
	c.must(err)
	region := &route.Regions[0]
	to := c.frontend.RouteTo(region, region.Leader)
	to.Stamp = stamp
	conn, err := c.Client.nodes.Get(conns.NodeFromPeer(&metasrvpb.Peer{Id: uint64(region.Leader.NodeID), Addr: region.Leader.Addr}))
	c.must(err)
	_, err = datanodepb.NewDatanodeClient(conn).Write(c.t.Context(), &datanodepb.WriteRequest{Route: to, Key: []byte("k"), WriteId: []byte("id")})
	return err
}

func testFrontendOfCopyIsRefused(t *testing.T, c *cluster) {
	c.count(1, nil)
	err := c.writeWithStamp(&metasrvpb.IncarnationStamp{Incarnation: 7, Generation: 1, RestoredAtMs: 1, Sender: "frontend side"})
	if client.Reason(err) != metasrv.ErrNotReady.Reason {
		t.Errorf("the write of the copy returns %v, want NOT_READY", err)
	}
	if got := c.count(1, nil); got != "2" {
		t.Errorf("the count is %s, want 2", got)
	}
	c.awaitNotice("frontend side")
}

func TestFrontendOfCopyIsRefused(t *testing.T) { simulate(t, 1, testFrontendOfCopyIsRefused) }

func TestFrontendOfCopyIsRefusedOnSharedStorage(t *testing.T) {
	simulateShared(t, 1, func(t *testing.T, c *sharedCluster) { testFrontendOfCopyIsRefused(t, c.cluster) })
}

func TestRealRestoreIsStampedAndLeavesNoNotice(t *testing.T) {
	simulate(t, 1, func(t *testing.T, c *cluster) {
		c.count(1, nil)
		c.restore(c.backUp())
		c.endQuarantine()
		if got := c.count(1, nil); got != "2" {
			t.Errorf("the count is %s, want 2", got)
		}
		if stamp := c.frontend.RouteTo(&client.Region{}, client.Endpoint{}).GetStamp(); stamp.GetGeneration() != 1 || stamp.GetSender() == "" {
			t.Errorf("the frontend's stamp is %v", stamp)
		}
		if got := c.notices(); strings.Contains(got, "restored copy") {
			t.Errorf("the notices are %q", got)
		}
	})
}
