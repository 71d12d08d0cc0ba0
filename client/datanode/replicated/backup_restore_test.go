package replicated

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/catalog/schema"
	"github.com/metasrv/metasrv/client/datanode"
	"github.com/metasrv/metasrv/client/frontend"
	"github.com/metasrv/metasrv/client/tablebackup"
	"github.com/metasrv/metasrv/internal/devtools/storetest"
)

func TestRestoreGoesOnThroughRestarts(t *testing.T) {
	simulateBothKinds(t, 2, func(t *testing.T, c *cluster) {
		counts := c.fillKeys("t")
		store := c.newStore()
		saved := c.backUpTable(store)
		later := c.fillKeys("t")
		reads := 0
		for i := range 20 {
			store.then(func() {
				reads++
				switch i {
				case 2:
					time.Sleep(80 * time.Second) // longer than the creation timeout
				case 4:
					for _, n := range c.nodes {
						c.kill(n)
						c.start(n)
					}
				}
				_, err := c.frontend.Routes().Fresh(t.Context(), frontend.TableName("copy"))
				if !errors.Is(err, metasrv.ErrTableNotFound) {
					t.Errorf("during the restore, the route has the error %v", err)
				}
			})
		}
		c.must(c.RestoreTable(t.Context(), store, saved, restoreAs("copy")))
		if reads > 8 {
			t.Errorf("6 replicas have taken %d reads, so the restore has begun again", reads)
		}
		c.awaitInSync()
		c.kill(c.nodes[0])
		c.wantKeys("copy", counts)
		c.wantKeys("t", later)
		if err := c.RestoreTable(t.Context(), store, saved, tablebackup.RestoreOptions{}); !errors.Is(err, metasrv.ErrTableExists) {
			t.Errorf("a restore over the table: %v", err)
		}
	})
}

func TestRestoreAvoidsANodeThatIsLost(t *testing.T) {
	simulate(t, 2, func(t *testing.T, c *cluster) {
		counts := c.fillKeys("t")
		store := c.newStore()
		saved := c.backUpTable(store)
		store.then(func() { c.kill(c.nodes[1]) })
		c.must(c.RestoreTable(t.Context(), store, saved, restoreAs("copy")))
		c.wantKeys("copy", counts)
	})
}

func TestDamagedBackupIsNamedAndMakesNoTable(t *testing.T) {
	simulateWith(t, onDisk, 2, func(t *testing.T, c *cluster) {
		c.fillKeys("t")
		store := c.newStore()
		saved := c.backUpTable(store)
		part := store.files(".part")[1]
		intact, err := os.ReadFile(part)
		c.must(err)
		flipped := append([]byte{intact[0] ^ 1}, intact[1:]...)
		for want, damage := range map[string]func() error{
			"is missing":     func() error { return os.Remove(part) },
			"wrong checksum": func() error { return os.WriteFile(part, flipped, 0o600) },
			"has 5 bytes":    func() error { return os.WriteFile(part, intact[:5], 0o600) },
		} {
			c.must(damage())
			restoreErr := c.RestoreTable(t.Context(), store, saved, restoreAs("copy"))
			for _, err := range []error{restoreErr, tablebackup.Verify(t.Context(), store, saved, tablebackup.Options{})} {
				if !errors.Is(err, tablebackup.ErrDamaged) || !strings.Contains(err.Error(), part) || !strings.Contains(err.Error(), want) {
					t.Errorf("got %v, want that %s %s", err, part, want)
				}
			}
			c.wantOnlyTable()
			c.must(os.WriteFile(part, intact, 0o600))
		}
		for _, n := range c.nodes {
			if replicas := c.metric(n, "replicas"); replicas != 2 {
				t.Errorf("node %d has %d replicas", n.id, replicas)
			}
		}
	})
}

func TestRestoredTableKeepsItsSchema(t *testing.T) {
	columns := func(*cluster) func(context.Context, Config) error {
		return runnerOf(func(datanode.ReplicaInfo) *columnCounts { return &columnCounts{} })
	}
	simulateWith(t, columns, 2, func(t *testing.T, c *cluster) {
		keys := []string{"k1", "k2", "k3", "k4", "k5", "k6"} // three in each region
		c.must(c.ChangeTable(t.Context(), "t", addColumn("a"), addColumn("b")))
		for _, key := range keys {
			_, err := c.WriteWithSchema(t.Context(), "t", key, fixed([]byte("b")))
			c.must(err)
		}
		store := c.newStore()
		store.then(func() { // so the regions are saved with different schemas
			c.must(c.ChangeTable(t.Context(), "t", schema.DropColumn("a"), schema.RenameColumn("b", "c")))
			time.Sleep(5 * time.Second)
		})
		c.must(c.RestoreTable(t.Context(), store, c.backUpTable(store), restoreAs("copy")))
		c.must(c.ChangeTable(t.Context(), "copy", addColumn("d"), schema.RenameColumn("c", "e")))
		for _, key := range keys {
			for name, want := range map[string]string{"d": "0", "e": "3"} {
				if got, err := c.ReadWithSchema(t.Context(), "copy", key, fixed([]byte(name))); string(got) != want {
					t.Errorf("column %s of %s has %q (%v), want %s", name, key, got, err, want)
				}
			}
		}
	})
}

func TestRestoreNeedsAProgramThatReadsTheBackup(t *testing.T) {
	simulateReleases(t, allKinds, gated, func(t *testing.T, c *releaseCluster) {
		time.Sleep(10 * time.Second)
		c.wantVersion2(true)
		store := c.newStore()
		saved := c.backUpTable(store)
		if programs := saved.Programs(); len(programs) != 1 || programs[0] != gated.build {
			t.Errorf("the backup names the programs %q", programs)
		}

		c.releases = [4]release{lenient, lenient, lenient}
		c.replaceCluster(3, func() { c.store = storetest.Memory{} })
		defer c.Close()
		err := c.RestoreTable(t.Context(), store, saved, restoreAs("t"))
		if err == nil || !strings.Contains(err.Error(), `data version 2 from the program "gated"`) {
			t.Errorf("the older program: %v", err)
		}
		c.switchTo(gated, c.kill, c.nodes...)
		c.must(c.RestoreTable(t.Context(), store, saved, restoreAs("t")))
		c.wantKeys("t", map[string]string{"k": fmt.Sprint(firstSnapshotSeq), "other": "1"})
		c.wantVersion2(true)
	})
}

// Each replica would fit, but not both.
func TestRestoreDoesNotFillADisk(t *testing.T) {
	simulateDisksOn(t, false, 2, func(t *testing.T, c *diskCluster) {
		c.fillKeys("t")
		store := c.newStore()
		saved := c.backUpTable(store)
		c.disks.Store(c.nodes[1], func() datanode.DiskUsage { return datanode.DiskUsage{Total: 1 << 30, Used: 1 << 29, Free: 1 << 29} })
		for _, region := range saved.Manifest.GetRegions() {
			region.Info.StoredBytes = 200 << 20
		}
		err := c.RestoreTable(t.Context(), store, saved, restoreAs("copy"))
		if err == nil || !strings.Contains(err.Error(), "fill the disk to more than 85%") {
			t.Errorf("got %v", err)
		}
		c.wantOnlyTable()
	})
}

func TestRestoredTableCanBeSplitAndBackedUp(t *testing.T) {
	simulateWith(t, onDisk, 1, func(t *testing.T, c *cluster) {
		counts := c.fillKeys("t")
		store := c.newStore()
		c.must(c.RestoreTable(t.Context(), store, c.backUpTable(store), restoreAs("copy")))
		c.await(c.Metasrv().SplitRegion(t.Context(), c.firstRegion("copy")))
		saved, err := c.BackupTable(t.Context(), "copy", store, oneAtATime) // no write has followed the split
		c.must(err)
		c.must(c.RestoreTable(t.Context(), store, saved, restoreAs("second")))
		c.wantKeys("second", counts)
	})
}

// The datanodes' reports bring back a restored table, even if only some of its replicas have heard
// of the commit. They don't bring back one that was only partly filled.
func TestRestoreOfMetasrvDuringTheRestoreOfATable(t *testing.T) {
	simulate(t, 3, func(t *testing.T, c *cluster) {
		counts := c.fillKeys("t")
		store := c.newStore()
		saved := c.backUpTable(store)
		before := c.backUp()
		options := restoreAs("whole")
		options.Replicas = 1
		store.then(func() { c.net.Hold(memberHost, c.nodes[0].ip) })
		c.must(c.RestoreTable(t.Context(), store, saved, options))
		time.Sleep(200 * time.Millisecond)
		store.then(func() {}, func() {}, func() {}, func() {
			c.kill(c.nodes[0])
			c.net.Release(memberHost, c.nodes[0].ip)
			c.restore(before)
			c.start(c.nodes[0])
			time.Sleep(30 * time.Second)
		})
		if err := c.RestoreTable(t.Context(), store, saved, restoreAs("half")); err == nil {
			t.Error("the restore has succeeded without its reservation")
		}
		c.endQuarantine()
		if _, err := c.frontend.Routes().Fresh(t.Context(), frontend.TableName("half")); !errors.Is(err, metasrv.ErrTableNotFound) {
			t.Errorf("the route of the unfinished table has the error %v", err)
		}
		c.wantKeys("whole", counts)
	})
}
