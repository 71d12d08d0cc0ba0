package replicated

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/metasrv/metasrv/client/datanode"
	"github.com/metasrv/metasrv/client/frontend"
	"github.com/metasrv/metasrv/internal/devtools/suite"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// These files in the folder of a fragileEngine are its damage.
const (
	// badRows has the beginning of the names of the machines whose rows can't be listed.
	badRows = "bad-rows"
	// badManifest keeps the engine from opening, and badSync from syncing.
	badManifest, badSync = "bad-manifest", "bad-sync"
)

// fragileEngine is a fileEngine whose damage outlives its machines.
type fragileEngine struct{ *fileEngine }

func onFragileDisk(c *cluster) func(context.Context, Config) error {
	return func(ctx context.Context, cfg Config) error {
		return RunEngine(ctx, cfg, func(dir string) (fragileEngine, error) { return openFragileEngine(dir, c.node(cfg.ID)) })
	}
}

func openFragileEngine(dir string, n *node) (fragileEngine, error) {
	files, err := openFileEngine(dir, n)
	e := fragileEngine{files}
	if damage := e.check(badManifest, ""); damage != nil {
		return e, fmt.Errorf("%w: %w", ErrEngineDamaged, damage)
	}
	return e, err
}

func (e fragileEngine) check(file, machine string) error {
	prefix, err := os.ReadFile(filepath.Join(filepath.Dir(e.path), file))
	if err == nil && (machine == "" || strings.HasPrefix(machine, string(prefix))) {
		return errors.New(file)
	}
	return nil
}

func (e fragileEngine) Damage() error { return e.check(badRows, "") }

func (e fragileEngine) Sync() error { return errors.Join(e.check(badSync, ""), e.fileEngine.Sync()) }

func (e fragileEngine) Open(info MachineInfo) (DiskMachine, error) {
	m, err := e.fileEngine.Open(info)
	return fragileMachine{m, func() error { return e.check(badRows, info.Name) }}, err
}

type fragileMachine struct {
	DiskMachine
	check func() error
}

func (m fragileMachine) Snapshot() (Snapshot, error) {
	if err := m.check(); err != nil {
		return nil, err
	}
	return m.DiskMachine.Snapshot()
}

func (c *cluster) damageEngine(n *node, file, content string) {
	c.must(os.WriteFile(filepath.Join(n.dir, engineDir, file), []byte(content), 0o600))
}

// wantEngines waits for the background jobs, and checks the folders of the engines and the link.
func (c *cluster) wantEngines(n *node, want ...string) {
	c.t.Helper()
	time.Sleep(3 * time.Second)
	entries, err := os.ReadDir(n.dir)
	c.must(err)
	var got []string
	for _, entry := range entries {
		if target, err := os.Readlink(filepath.Join(n.dir, entry.Name())); err == nil {
			got = append(got, "link to "+target)
		} else if strings.HasPrefix(entry.Name(), engineDir) {
			got = append(got, entry.Name())
		}
	}
	if !slices.Equal(got, want) {
		c.t.Errorf("node %d has %q, want %q", n.id, got, want)
	}
}

func (c *cluster) wantDamagedReplicas(n *node, want int) {
	c.t.Helper()
	if got := c.metric(n, "damaged_replicas_total"); got != want {
		c.t.Errorf("node %d has counted %d damaged replicas, want %d", n.id, got, want)
	}
}

// createLoneTable creates the table 1025 with one replica, and returns its node.
func (c *cluster) createLoneTable() *node {
	c.must(c.CreateTable(c.t.Context(), frontend.KeyValueTable("lone", 1, 1)))
	c.wantLoneCount("1")
	i := slices.IndexFunc(c.nodes, func(n *node) bool {
		found, _ := filepath.Glob(filepath.Join(n.dir, "region-1025-*"))
		return len(found) > 0
	})
	return c.nodes[i]
}

func (c *cluster) wantLoneCount(want string) {
	c.t.Helper()
	if got, err := c.Write(c.t.Context(), "lone", "k", nil); string(got) != want {
		c.t.Errorf("the table with one replica has counted to %q (%v), want %s", got, err, want)
	}
}

// wantRepairedBesideLoneTable checks that the table "t" soon has three replicas in sync.
func (c *cluster) wantRepairedBesideLoneTable() {
	c.t.Helper()
	time.Sleep(30 * time.Second)
	resp, err := c.Metasrv().Cluster().ListRegions(c.t.Context(), &metasrvpb.ListRegionsRequest{})
	c.must(err)
	region := resp.GetRegions()[0]
	if region.GetProblem() != "" || len(slices.DeleteFunc(region.GetReplicas(), func(r *metasrvpb.Replica) bool { return !r.GetInSync() })) != 3 {
		c.t.Errorf("the region is not repaired: %v", region)
	}
}

func TestDamagedEngineCostsOnlyItsUnreadableReplicas(t *testing.T) {
	simulateWith(t, onFragileDisk, 1, func(t *testing.T, c *cluster) {
		c.count(3, nil)
		n := c.createLoneTable()
		c.damageEngine(n, badRows, "1024-")
		c.wantRepairedBesideLoneTable()
		c.wantEngines(n, "link to engine-1", "engine-1")
		c.wantDamagedReplicas(n, 1)
		c.wantLoneCount("2")

		time.Sleep(minEngineAge)
		c.damageEngine(n, badRows, "no machine")
		c.wantEngines(n, "link to engine-2", "engine-2")
		c.kill(n)
		c.start(n)
		c.wantLoneCount("3")
		c.wantDamagedReplicas(n, 0)
	})
}

// Listing the rows takes ten seconds here.
func TestReplicasLeaveDamagedEnginesUnderWrites(t *testing.T) {
	simulateWith(t, onFragileDisk, 1, func(t *testing.T, c *cluster) {
		c.count(3, nil)
		leader, followers := c.rolesOfFirstRegion()
		slowest := c.underLoad(2*time.Second, func() {
			for _, n := range c.nodes {
				n.faults.set("Scan", func() error {
					time.Sleep(10 * time.Second)
					return nil
				})
				c.damageEngine(n, badRows, "no machine")
			}
			time.Sleep(15 * time.Second)
		})
		if slowest >= time.Second {
			t.Errorf("a write took %s", slowest)
		}
		for _, n := range append(followers, leader) {
			c.wantEngines(n, "link to engine-1", "engine-1")
			c.wantDamagedReplicas(n, 0)
		}
		c.wantOnEachNode("3")
	})
}

func TestUnreadableLastReplicaKeepsItsEngine(t *testing.T) {
	simulateWith(t, onFragileDisk, 1, func(t *testing.T, c *cluster) {
		c.count(3, nil)
		n := c.createLoneTable()
		c.damageEngine(n, badRows, "102")
		c.wantRepairedBesideLoneTable()
		c.awaitProblem("damaged_engine", badRows)
		c.wantEngines(n, "engine", "engine-1")
		c.wantDamagedReplicas(n, 1)
		c.wantLoneCount("2")

		c.kill(n)
		c.must(os.Remove(filepath.Join(n.dir, engineDir, badRows))) // the kit remembers the damage
		c.start(n)
		c.wantLoneCount("3")
		c.wantEngines(n, "link to engine-1", "engine-1")
		c.wantDamagedReplicas(n, 0)
	})
}

func TestEngineThatCannotBeOpenedIsKeptForALastReplica(t *testing.T) {
	simulateWith(t, onFragileDisk, 1, func(t *testing.T, c *cluster) {
		c.count(3, nil)
		n := c.createLoneTable()
		n.stop()
		c.damageEngine(n, badManifest, "")
		c.start(n)
		c.awaitProblem("damaged_last_copy", badManifest)
		c.wantRepairedBesideLoneTable()
		c.wantEngines(n, "engine", "engine-1")
		c.wantDamagedReplicas(n, 2)

		n.stop()
		c.must(os.Remove(filepath.Join(n.dir, engineDir, badManifest)))
		c.start(n)
		c.wantLoneCount("2")
		c.wantEngines(n, "link to engine-1", "engine-1")
		c.wantDamagedReplicas(n, 0)
	})
}

func TestDamagedEngineThatCannotSyncIsReplaced(t *testing.T) {
	simulateWith(t, onFragileDisk, 1, func(t *testing.T, c *cluster) {
		c.count(3, nil)
		n := c.nodes[0]
		n.stop()
		c.damageEngine(n, badRows, "no machine")
		c.damageEngine(n, badSync, "")
		c.start(n)
		c.wantRebuilt(n, "3")
		c.wantEngines(n, "link to engine-1", "engine-1")
	})
}

// A crash has come between the rename of a damaged engine and its deletion.
func TestStartFinishesTheDeletionOfAnEngine(t *testing.T) {
	n := newLocalNode(t, fileEngineProgram())
	n.follow(n.replica(1), 0, 1, 1, increments(1, 1)...)
	n.must(n.storage.engine.Sync())
	n.close()
	n.must(os.Rename(filepath.Join(n.dir, engineDir), filepath.Join(n.dir, "engine-1")))
	n.must(os.Mkdir(filepath.Join(n.dir, deletedEngineDir), 0o750))
	n.start()
	n.wantCounts(n.replica(1), counters{"k": 1})
	if _, err := os.Stat(filepath.Join(n.dir, deletedEngineDir)); err == nil {
		t.Error("the deleted engine is still there")
	}
	n.must(datanode.CheckFileExists(filepath.Join(n.dir, engineDir, "data")))
}

// During each copy, more is written than the log keeps.
func TestOverrunMoveCostsNoReplica(t *testing.T) {
	suite.Simulation(t)
	simulateWith(t, onFragileDisk, 1, func(t *testing.T, c *cluster) {
		n := c.nodes[0]
		n.faults.set("Scan", func() error {
			time.Sleep(10 * time.Second)
			return nil
		})
		c.damageEngine(n, badRows, "no machine")
		for range 150 {
			_, err := c.Write(t.Context(), "t", "x", make([]byte, 200))
			c.must(err)
			time.Sleep(100 * time.Millisecond)
		}
		c.awaitNotice("region 1024/0 is still in it", "more was written during the copy than MaxLogBytes keeps")
		time.Sleep(5 * time.Minute)
		c.wantEngines(n, "link to engine-1", "engine-1")
		c.wantDamagedReplicas(n, 0)
		c.awaitNotice("node 1 has replaced a damaged storage engine", badRows)
		time.Sleep(engineNoticeTime)
		if text := c.notices(); strings.Contains(text, "storage engine") {
			t.Errorf("the notice stays: %q", text)
		}
	})
}

func TestMoveWaitsUntilTheLogHasMadeRoom(t *testing.T) {
	const diskBytes = 200 << 20
	c := &diskCluster{}
	k := func(all *cluster) func(context.Context, Config) error {
		c.cluster = all
		return func(ctx context.Context, cfg Config) error {
			cfg.LogBytes = 0
			cfg.MaxLogBytes = 4 * testLogLimit
			n := c.node(cfg.ID)
			p := c.program(n, true)
			p.openEngine = engineProgram(func(dir string) (fragileEngine, error) { return openFragileEngine(dir, n) }).openEngine
			return runDatanode(ctx, cfg, p)
		}
	}
	simulateWith(t, k, 4, func(*testing.T, *cluster) {
		c.growStates("t", 512<<10)
		c.writeBytes("t", 3<<20)
		n := c.nodes[0]
		room := diskBytes/20 + 1000 + logSize(n)
		c.disks.Store(n, func() datanode.DiskUsage {
			return datanode.DiskUsage{Total: diskBytes, Free: uint64(room - logSize(n)), Used: diskBytes / 2}
		})
		c.damageEngine(n, badRows, "no machine")
		time.Sleep(30 * time.Second)
		c.wantEngines(n, "link to engine-1", "engine-1")
		c.wantDamagedReplicas(n, 0)
	})
}
