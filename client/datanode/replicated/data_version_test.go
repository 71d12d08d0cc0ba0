package replicated

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/metasrv/metasrv/client/datanode"
	"github.com/metasrv/metasrv/internal/devtools/suite"
	datanodepb "github.com/metasrv/metasrv/proto/metasrv/datanode/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// wantVersion2 checks whether the region takes a write that needs data version 2.
func (c *releaseCluster) wantVersion2(want bool) {
	c.t.Helper()
	_, err := c.WriteWithVersion(c.t.Context(), "t", "other", nil, 2)
	if want && err != nil || !want && !errors.Is(err, ErrDataVersion) {
		c.t.Errorf("a write for version 2 ends with %v", err)
	}
}

func TestDataVersionKeepsTheOldRulesForOldEntries(t *testing.T) {
	simulateReleases(t, allKinds, lenient, func(t *testing.T, c *releaseCluster) {
		defer c.keepsReplicas()()
		c.wantVersion2(false)
		c.switchTo(gated, c.kill, c.nodes[0])
		c.lead(c.nodes[0])
		c.wantVersion2(false)
		c.must(c.write(disputed))
		if got, err := c.Read(t.Context(), "t", "other", nil); string(got) != "0" {
			t.Errorf("the refused writes count %s (%v)", got, err)
		}

		c.switchTo(gated, c.crashAll, c.nodes...)
		c.wantVersion2(true)
		c.wantRefused(gated)
		c.switchTo(gated, c.crashAll, c.nodes...)
		c.wantEverywhere(1)
		for _, n := range c.nodes {
			if got := c.metric(n, "snapshots_installed_total"); got != 0 {
				t.Errorf("node %d has installed %d snapshots", n.id, got)
			}
		}
	})
}

func TestHoldKeepsTheWayBackOpen(t *testing.T) {
	suite.Simulation(t)
	simulateReleases(t, allKinds, lenient, func(t *testing.T, c *releaseCluster) {
		versions, err := c.Metasrv().Cluster().GetDataVersions(t.Context(), &metasrvpb.GetDataVersionsRequest{})
		c.must(err)
		hold := &metasrvpb.HoldDataVersionRequest{SharedStoreId: versions.GetCohorts()[0].GetSharedStoreId()}
		_, err = c.Metasrv().Cluster().HoldDataVersion(t.Context(), hold)
		c.must(err)
		c.switchTo(gated, inOrder, c.nodes...)
		c.wantVersion2(false)
		c.must(c.write(disputed))
		c.switchTo(lenient, inOrder, c.nodes...)
		c.wantEverywhere(1)
	})
}

// No write raises the version of the region, and a later release drops version 1.
func TestIdleRegionFollowsTheDataVersion(t *testing.T) {
	suite.Simulation(t)
	simulateReleases(t, allKinds, lenient, func(t *testing.T, c *releaseCluster) {
		defer c.keepsReplicas()()
		c.must(c.write(disputed))
		c.switchTo(gated, inOrder, c.nodes...)
		for _, n := range c.nodes {
			c.switchTo(onlyGated, inOrder, n)
		}
		c.wantEverywhere(1)
	})
}

func TestProgramThatIsTooOldKeepsItsFiles(t *testing.T) {
	suite.Simulation(t)
	for name, inOrderly := range map[string]bool{"stop": true, "crash": false} {
		t.Run(name, func(t *testing.T) {
			simulateReleases(t, localKinds, gated, func(t *testing.T, c *releaseCluster) {
				defer c.keepsReplicas()()
				c.wantVersion2(true)
				old := c.nodes[0]
				end := c.kill
				if inOrderly {
					end = inOrder
				}
				c.lead(old)
				c.switchTo(lenient, end, old)
				c.wantRefused(gated)
				c.count(2, nil)
				c.wantStatus("data version 2")
				time.Sleep(15 * time.Minute)
				identity, err := os.ReadFile(filepath.Join(old.dir, "node.json"))
				if !strings.Contains(strings.ReplaceAll(string(identity), " ", ""), `"format":4`) {
					t.Errorf("release 0.4.0 can open the folder: %s, %v", identity, err)
				}
				c.switchTo(gated, inOrder, old)
				c.wantEverywhere(2)
			})
		})
	}
}

func TestSkippedReleaseLeavesTheWayBackOpen(t *testing.T) {
	suite.Simulation(t)
	simulateReleases(t, allKinds, lenient, func(t *testing.T, c *releaseCluster) {
		defer c.keepsReplicas()()
		c.switchTo(onlyGated, inOrder, c.nodes...)
		c.wantUnavailable()
		c.wantStatus("data version 1")
		c.switchTo(lenient, inOrder, c.nodes...)
		c.wantEverywhere(0)
	})
}

func TestNewClusterBeginsWithAHigherDataVersion(t *testing.T) {
	suite.Simulation(t)
	simulateReleases(t, allKinds, onlyGated, func(t *testing.T, c *releaseCluster) {
		c.wantRefused(onlyGated)
		if c.kind != sharedKind {
			c.replaceDisk(c.nodes[0])
			c.awaitRepaired()
			c.await(c.Metasrv().SplitRegion(t.Context(), c.firstRegion("t")))
			c.switchTo(onlyGated, c.crashAll, c.nodes...)
			c.wantEqualReplicas()
		}
		c.wantRefused(onlyGated)
		c.wantCount("2")
	})
}

// The backup is from before the upgrade, so only the datanodes know of version 2.
func TestRestoreDoesNotLowerTheDataVersion(t *testing.T) {
	suite.Simulation(t)
	simulateReleases(t, allKinds, lenient, func(t *testing.T, c *releaseCluster) {
		defer c.keepsReplicas()()
		c.must(c.write(disputed))
		backup := c.backUp()
		c.switchTo(gated, inOrder, c.nodes...)
		c.wantVersion2(true)
		c.switchTo(lenient, inOrder, c.nodes[0])
		c.restore(backup)
		c.wantVersion2(true)
		c.wantRefused(gated)
		c.endQuarantine()
		c.wantStatus("data version 2")
		c.switchTo(gated, inOrder, c.nodes[0])
		c.wantEverywhere(1)
	})
}

func TestDrainSkipsANodeThatLacksTheDataVersion(t *testing.T) {
	suite.Simulation(t)
	simulateReleases(t, localKinds, gated, func(t *testing.T, c *releaseCluster) {
		c.wantVersion2(true)
		c.addNode(lenient)
		var draining sync.WaitGroup
		draining.Go(func() { c.drain(c.nodes[0]) })
		time.Sleep(time.Minute)
		c.wantStatus("data version 2")
		if folders := c.replicaFolders(); len(folders) != 3 || strings.HasPrefix(folders[2], c.nodes[3].dir) {
			t.Errorf("the replicas are %v", folders)
		}
		c.switchTo(gated, inOrder, c.nodes[3])
		draining.Wait()
		c.kill(c.nodes[0])
		c.wantEqualReplicas()
		c.wantRefused(gated)
	})
}

// A datanode of release 0.4.0 sees no write id.
func TestVersionedWriteIsRefusedWithoutTheField(t *testing.T) {
	request := &datanodepb.WriteRequest{WriteId: []byte("id")}
	requireDataVersion(request, 2)
	asSeen := &datanodepb.WriteRequest{WriteId: request.GetWriteId()}
	err := explainVersionRefusal(request, datanode.ToGRPC(checkWrite(asSeen)))
	if err == nil || !strings.Contains(err.Error(), "declares no versions") {
		t.Errorf("got %v", err)
	}
}

func TestRangeOfDataVersionsIsChecked(t *testing.T) {
	for _, versions := range []datanode.DataVersions{{Highest: 2}, {Lowest: 3, Highest: 2}, {Lowest: 1}} {
		var cfg Config
		cfg.ID = 1
		cfg.Dir = t.TempDir()
		cfg.Addr = "127.0.0.1:1"
		cfg.DataVersions = versions
		err := runnerOf(func(datanode.ReplicaInfo) counters { return counters{} })(context.Background(), cfg)
		if !strings.Contains(err.Error(), "DataVersions") {
			t.Errorf("%+v: %v", versions, err)
		}
	}
}
