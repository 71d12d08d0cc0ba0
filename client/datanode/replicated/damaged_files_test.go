package replicated

import (
	"bytes"
	"cmp"
	"fmt"
	"log/slog"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/client/datanode"
	"github.com/metasrv/metasrv/client/frontend"
	"github.com/metasrv/metasrv/internal/devtools/filedamage"
	"github.com/metasrv/metasrv/internal/devtools/seed"
	"github.com/metasrv/metasrv/internal/devtools/suite"
	datanodepb "github.com/metasrv/metasrv/proto/metasrv/datanode/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/memnet"
)

// After the damage of any file, each replica is unchanged or damaged, or the node refuses to start.
func TestDamageOfEachFile(t *testing.T) {
	t.Run("memory", func(t *testing.T) { checkDamageOfEachFile(t, inMemory, countersProgram(1<<20)) })
	t.Run("disk", func(t *testing.T) { checkDamageOfEachFile(t, onDisk, fileEngineProgram()) })
}

func checkDamageOfEachFile(t *testing.T, k kind, p program) {
	simulateWith(t, k, 2, func(t *testing.T, c *cluster) {
		dir := c.makeAllKindsOfFiles(p)
		intact := filedamage.Read(t, dir, "RESERVE")
		for _, kind := range []string{"node.json", journalFile, "log/N-N.wal", "region-N-N-N/hash", "region-N-N-N/DIVERGED"} {
			if intact.Kinds()[kind] == nil {
				t.Fatalf("the folder has no %s, only %v", kind, intact.Kinds())
			}
		}
		want, err := inspectFolder(t, p, dir)
		c.must(err)
		for _, damage := range intact.Damages(seed.ForSingleRun(t), 4) {
			if strings.HasPrefix(damage.Path, engineDir+"/") {
				continue // an engine checks its own files
			}
			damage.Write(t, dir)
			got, err := inspectFolder(t, p, dir)
			if err != nil && (damage.Path != "node.json" || !strings.Contains(err.Error(), damage.Path)) {
				t.Errorf("%s: the node doesn't start: %v", damage, err)
			}
			if err == nil {
				compareFolders(t, damage, got, want)
			}
		}
	})
}

// makeAllKindsOfFiles returns the folder of a killed node with three replicas. One is blocked.
func (c *cluster) makeAllKindsOfFiles(p program) string {
	c.must(c.CreateTable(c.t.Context(), frontend.KeyValueTable("blocked", 1, 3)))
	write := func(value []byte) {
		for key := range 8 {
			_, _ = c.Write(c.t.Context(), "t", fmt.Sprint("key", key), value) // it may be refused
		}
	}
	write(make([]byte, 600))
	route, err := c.frontend.Routes().Fresh(c.t.Context(), frontend.TableName("t"))
	c.must(err)
	regions := []uint64{uint64(route.Regions[0].ID), uint64(route.Regions[1].ID)}
	_, err = c.Metasrv().Cluster().VerifyRegions(c.t.Context(), &metasrvpb.VerifyRegionsRequest{RegionIds: regions})
	c.must(err)
	time.Sleep(10 * time.Second)
	write([]byte("refuse"))
	write(nil)
	c.kill(c.nodes[0])

	s, err := openWithoutCluster(p, c.nodes[0].dir)
	c.must(err)
	for _, r := range s.storage.intact() {
		if r.info.Region == c.firstRegion("blocked") {
			r.markInconsistent("other", "an outcome differs")
		}
	}
	c.must(s.close())
	return c.nodes[0].dir
}

func openWithoutCluster(p program, dir string) (*service, error) {
	cfg := Config{Config: datanode.Config{ID: 1, Dir: dir, Logger: slog.New(slog.DiscardHandler)}}
	cfg.findBuild()
	cfg.Addr = "127.0.0.1:1"
	cfg.Metasrv = client.Config{Endpoints: []string{cfg.Addr}, DialOptions: new(cluster).clientConfig(new(memnet.Net).Host("10.0.0.1")).DialOptions}
	s := &service{program: p, process: newProcess(cfg, func(error) {})}
	return s, s.open(cfg)
}

// inspectedFolder is what a node makes of its folder. It lacks the damaged replicas.
type inspectedFolder struct {
	identity string
	// replicas has them by the names of their folders.
	replicas map[string]inspectedReplica
}

type inspectedReplica struct{ state, hash, blockage string }

func inspectFolder(t *testing.T, p program, dir string) (inspectedFolder, error) {
	s, err := openWithoutCluster(p, dir)
	if err != nil {
		return inspectedFolder{}, err
	}
	folder := s.storage.folder
	found := inspectedFolder{
		identity: fmt.Sprint(folder.Node(), folder.ClusterID(), folder.StorageUUID(), folder.Seals()), replicas: map[string]inspectedReplica{},
	}
	for _, r := range s.storage.intact() {
		if replica, err := inspectReplica(r); err == nil {
			found.replicas[filepath.Base(r.info.Dir)] = replica
		} else if s.node.State(r.info.Region).Damage == nil {
			t.Errorf("region %s reports no damage, but fails: %v", r.info.Region, err)
		}
	}
	return found, s.close()
}

// inspectReplica applies the whole log of r, and describes the result.
func inspectReplica(r *replica) (found inspectedReplica, err error) {
	state := r.s.node.State(r.info.Region)
	found.state = fmt.Sprint(state.Table, state.Assignment, state.LogEnd)
	if blocked := r.blocked.Load(); blocked != nil {
		found.blockage = blocked.Error()
		return found, nil
	}
	if hash := r.LastHash(); hash.Seq > 0 {
		found.hash = fmt.Sprint(hash)
	}
	_, err = r.append(&datanodepb.AppendRequest{
		Route: &datanode.Route{LeaderEpoch: state.Epoch}, PreviousEpoch: state.LogEnd.Epoch, PreviousSequence: state.LogEnd.Seq,
		Complete: true, CommittedSequence: state.LogEnd.Seq,
	})
	err = cmp.Or(err, r.applyCommitted(r.ctx, state.LogEnd.Seq), r.backend.scan("", "", func(key string, value []byte) bool {
		found.state += fmt.Sprintf(" %s=%s", key, value)
		return true
	}))
	return found, err
}

func compareFolders(t *testing.T, damage filedamage.Damage, got, want inspectedFolder) {
	t.Helper()
	if got.identity != want.identity {
		t.Errorf("%s: the node is %s, want %s", damage, got.identity, want.identity)
	}
	for _, name := range slices.Sorted(maps.Keys(want.replicas)) {
		replica, intact := got.replicas[name]
		wanted := want.replicas[name]
		if filepath.Base(damage.Path) == hashFileName && replica.hash == "" {
			wanted.hash = "" // the next verification computes it again
		}
		if filepath.Base(damage.Path) == divergedFile && damage.Change == "is deleted" {
			continue // only an operator deletes it
		}
		mayBeDamaged := filepath.Dir(damage.Path) == name || filepath.Dir(damage.Path) == logDir
		if replica != wanted && (intact || !mayBeDamaged) {
			t.Errorf("%s: %s is\n%v, want\n%v", damage, name, replica, wanted)
		}
	}
}

func TestCheckpointOfAnotherRegionIsDamage(t *testing.T) {
	t.Run("memory", func(t *testing.T) { checkCheckpointOfAnotherRegion(t, inMemory, countersProgram(1<<20)) })
	t.Run("disk", func(t *testing.T) { checkCheckpointOfAnotherRegion(t, onDisk, fileEngineProgram()) })
}

func checkCheckpointOfAnotherRegion(t *testing.T, k kind, p program) {
	simulateWith(t, k, 2, func(t *testing.T, c *cluster) {
		for key := range 8 {
			_, err := c.Write(t.Context(), "t", fmt.Sprint("key", key), nil)
			c.must(err)
		}
		time.Sleep(time.Second)
		c.kill(c.nodes[0])
		s, err := openWithoutCluster(p, c.nodes[0].dir)
		c.must(err)
		replicas := s.storage.intact()
		for _, r := range replicas {
			_, err := inspectReplica(r)
			c.must(err)
			c.must(r.backend.checkpoint())
		}
		c.must(s.close())
		c.must(os.Rename(replicas[0].path(snapshotFile), replicas[1].path(snapshotFile)))

		s, err = openWithoutCluster(p, c.nodes[0].dir)
		c.must(err)
		want := "belongs to region " + replicas[0].info.Region.String()
		if damage := s.node.State(replicas[1].info.Region).Damage; !strings.Contains(fmt.Sprint(damage), want) {
			t.Errorf("the damage is %v, want that the file %s", damage, want)
		}
		c.must(s.close())
	})
}

func TestStatusNamesAFileWithAWrongChecksum(t *testing.T) {
	simulate(t, 1, func(t *testing.T, c *cluster) {
		c.count(5, nil)
		leader, followers := c.rolesOfFirstRegion()
		for _, n := range c.nodes { // without its peers, the replica is not rebuilt
			c.kill(n)
		}
		const inSync, notInSync = ":1\x18\x01", ":1\x18\x00"
		changeFiles(t, leader.dir, "region-*/replica.pb", replacing(followers[0].ip+inSync, followers[0].ip+notInSync))
		c.start(leader)
		c.awaitProblem("damaged_replicas", "replica.pb is damaged: its checksum is wrong")
		for _, n := range followers {
			c.start(n)
		}
		c.wantOnEachNode("5")
	})
}

// The records get their checksums in the background, also after their first writes have failed.
func TestRecordsOfAReleaseGetAChecksum(t *testing.T) {
	simulate(t, 3, func(t *testing.T, c *cluster) {
		c.count(1, nil)
		n := c.nodes[0]
		c.kill(n)
		const records, checksumBytes = "region-*/replica.pb", 10
		want := filedamage.Read(t, n.dir, "RESERVE")
		changeFiles(t, n.dir, records, func(file []byte) []byte { return file[checksumBytes:] })
		paths := want.Kinds()["region-N-N-N/replica.pb"]
		obstacle := filepath.Join(n.dir, paths[0]+".tmp")
		c.must(os.Mkdir(obstacle, 0o750))
		c.start(n)
		time.Sleep(2 * time.Second)
		c.must(os.Remove(obstacle))
		time.Sleep(2 * time.Second)
		for _, path := range paths {
			if got, err := os.ReadFile(filepath.Join(n.dir, path)); !bytes.HasPrefix(got, want[path][:2]) {
				t.Errorf("%s has no checksum: %q, %v", path, got, err)
			}
		}
		if damaged := c.metric(n, "damaged_replicas_total"); damaged > 0 {
			t.Errorf("%d replicas are damaged", damaged)
		}
	})
}

// After a real crash, damage at the end of the log looks like an interrupted write. Only the peers
// can then tell what the replica lacks.
func TestDamageAfterACrashLosesNoWrite(t *testing.T) {
	suite.Simulation(t)
	simulateBothKinds(t, 1, func(t *testing.T, c *cluster) {
		random := rand.New(rand.NewPCG(seed.ForSingleRun(t), 0))
		c.count(3, nil)
		for _, kind := range slices.Sorted(maps.Keys(filedamage.Read(t, c.nodes[0].dir, "RESERVE").Kinds())) {
			if kind == "node.json" || strings.HasPrefix(kind, engineDir+"/") {
				continue
			}
			count := c.count(3, nil)
			leader, _ := c.rolesOfFirstRegion()
			synctest.Wait()
			image := filedamage.Read(t, leader.dir, "RESERVE")
			paths := image.Kinds()[kind]
			damages := slices.DeleteFunc(image.Damages(random.Uint64(), 2), func(d filedamage.Damage) bool { return !slices.Contains(paths, d.Path) })
			damage := damages[random.IntN(len(damages))]
			t.Log(damage)
			c.kill(leader)
			damage.Write(t, leader.dir)
			c.start(leader)
			c.wantOnEachNode(count)
		}
	})
}

func TestDamagedRecordIsCounted(t *testing.T) {
	simulateBothKinds(t, 1, func(t *testing.T, c *cluster) {
		n := c.nodes[0]
		n.stop()
		records, err := filepath.Glob(filepath.Join(n.dir, "region-*", "replica.pb"))
		c.must(err)
		c.must(os.WriteFile(records[0], []byte("damaged"), 0o600))
		c.start(n)
		time.Sleep(time.Minute)
		c.wantDamagedReplicas(n, 1)
	})
}
