package replicated

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/backup"
	"github.com/metasrv/metasrv/catalog/schema"
	"github.com/metasrv/metasrv/client/datanode"
	"github.com/metasrv/metasrv/client/frontend"
	"github.com/metasrv/metasrv/client/tablebackup"
	"github.com/metasrv/metasrv/internal/devtools/membertest"
	"github.com/metasrv/metasrv/internal/devtools/storetest"
	datanodepb "github.com/metasrv/metasrv/proto/metasrv/datanode/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// hookedStore is a folder that calls a hook before it stores or returns each part.
type hookedStore struct {
	tablebackup.Store
	mu sync.Mutex
	// steps has a hook for each of the next parts.
	steps []func() error
}

func (c *cluster) newStore() *hookedStore {
	files, err := backup.OpenFiles(c.t.TempDir(), backup.Options{})
	c.must(err)
	return &hookedStore{Store: files}
}

func (s *hookedStore) step(name string) error {
	s.mu.Lock()
	if len(s.steps) == 0 || !strings.HasSuffix(name, ".part") {
		s.mu.Unlock()
		return nil
	}
	next := s.steps[0]
	s.steps = s.steps[1:]
	s.mu.Unlock()
	return next()
}

func (s *hookedStore) then(steps ...func()) {
	for _, step := range steps {
		s.steps = append(s.steps, func() error {
			step()
			return nil
		})
	}
}

func (s *hookedStore) Put(ctx context.Context, name string, content []byte) error {
	if err := s.step(name); err != nil {
		return err
	}
	return s.Store.Put(ctx, name, content)
}

func (s *hookedStore) Get(ctx context.Context, name string) ([]byte, error) {
	if err := s.step(name); err != nil {
		return nil, err
	}
	return s.Store.Get(ctx, name)
}

// files returns the paths of all files with a suffix.
func (s *hookedStore) files(suffix string) (paths []string) {
	_ = filepath.WalkDir(s.String(), func(path string, entry fs.DirEntry, err error) error { // the tests notice a missing file
		if err == nil && !entry.IsDir() && strings.HasSuffix(path, suffix) {
			paths = append(paths, path)
		}
		return err
	})
	return paths
}

// oneAtATime makes the steps of a hookedStore follow each other.
var oneAtATime = tablebackup.Options{Parallel: 1}

func restoreAs(table string) tablebackup.RestoreOptions {
	return tablebackup.RestoreOptions{Options: oneAtATime, As: frontend.TableName(table)}
}

// fillKeys writes some keys a different number of times, and returns the counts.
func (c *cluster) fillKeys(table string) map[string]string {
	counts := map[string]string{}
	for i := range 32 {
		key := fmt.Sprint("key", i)
		for range 1 + i%2 {
			result, err := c.Write(c.t.Context(), table, key, nil)
			c.must(err)
			counts[key] = string(result)
		}
	}
	return counts
}

// wantKeys checks the counts of a table, and then raises them.
func (c *cluster) wantKeys(table string, want map[string]string) {
	c.t.Helper()
	for key, count := range want {
		before, err := strconv.Atoi(count)
		c.must(err)
		if got, err := c.Write(c.t.Context(), table, key, nil); string(got) != strconv.Itoa(before+1) {
			c.t.Fatalf("the next write of %s in table %s counts %q (%v), want %d", key, table, got, err, before+1)
		}
	}
}

func (c *cluster) backUpTable(store tablebackup.Store) tablebackup.Backup {
	c.t.Helper()
	_, err := c.BackupTable(c.t.Context(), "t", store, oneAtATime)
	c.must(err)
	found, err := tablebackup.Find(c.t.Context(), store, frontend.TableName("t"), tablebackup.Selector{})
	c.must(err)
	return found
}

// replaceCluster destroys all machines, and starts an empty cluster. The caller closes the client.
func (c *cluster) replaceCluster(datanodes int, destroyStore func()) {
	for _, n := range c.nodes {
		c.kill(n)
		c.must(os.RemoveAll(n.dir))
	}
	c.must(c.Close())
	c.must(c.member.Close())
	destroyStore()
	c.member = membertest.Start(c.t, c.memberConfig())
	c.nodes = nil
	for range datanodes {
		c.start(c.newNode())
	}
	own := c.clientConfig(c.net.Host(frontendHost))
	var err error
	c.Client, err = newClient(own, own.DialOptions, true)
	c.must(err)
}

// leaderOf returns the leader of the table's i-th region, or of its last one.
func (c *cluster) leaderOf(i int) *node {
	route, err := c.frontend.Routes().Fresh(c.t.Context(), frontend.TableName("t"))
	c.must(err)
	region := route.Regions[min(i, len(route.Regions)-1)]
	return c.node(region.Leader.NodeID)
}

// wantOnlyTable checks that a failed restore has left nothing.
func (c *cluster) wantOnlyTable() {
	c.t.Helper()
	time.Sleep(30 * time.Second)
	resp, err := c.Metasrv().ListTables(c.t.Context(), &metasrvpb.ListTablesRequest{AllStates: true})
	if len(resp.GetTables()) != 1 {
		c.t.Errorf("tables %v (%v), want only t", resp.GetTables(), err)
	}
}

func TestBackupUnderFaultsFillsANewCluster(t *testing.T) {
	simulateBothKinds(t, 3, func(t *testing.T, c *cluster) {
		counts := c.fillKeys("t")
		c.delayAllLinks(40 * time.Millisecond)
		store := c.newStore()
		var killed *node
		store.then(func() {
			killed = c.leaderOf(1)
			c.kill(killed)
		}, func() {
			c.start(killed)
			c.awaitRepaired()
			c.await(c.Metasrv().SplitRegion(t.Context(), c.firstRegion("t"))) // it doubles the regions, also the saved ones
		}, func() {
			c.start(c.newNode())
			time.Sleep(3 * time.Second)
			c.drain(c.leaderOf(5))
		})
		var saved tablebackup.Backup
		c.underLoad(500*time.Millisecond, func() { saved = c.backUpTable(store) })
		if parts := store.files(".part"); len(store.steps) != 0 || len(saved.Manifest.GetRegions()) != 6 || len(parts) != 6 {
			t.Fatalf("%d faults are left, and the backup has %d regions in the files %v", len(store.steps), len(saved.Manifest.GetRegions()), parts)
		}

		c.replaceCluster(2, func() {})
		defer c.Close()
		var warnings []string
		options := tablebackup.RestoreOptions{Options: tablebackup.Options{OnWarning: func(message string) { warnings = append(warnings, message) }}}
		c.must(c.RestoreTable(t.Context(), store, saved, options))
		if len(warnings) != 1 || !strings.Contains(warnings[0], "2 replicas instead of 3") {
			t.Errorf("warnings: %q", warnings)
		}
		c.kill(c.nodes[0]) // so the other replicas must have the rows too
		c.wantKeys("t", counts)
	})
}

func TestBackupOfSharedStorageUnderFaults(t *testing.T) {
	simulateShared(t, 3, func(t *testing.T, c *sharedCluster) {
		counts := c.fillKeys("t")
		store := c.newStore()
		store.then(func() {
			c.kill(c.leaderOf(1))
		})
		var saved tablebackup.Backup
		c.underLoad(500*time.Millisecond, func() { saved = c.backUpTable(store) })

		c.replaceCluster(2, func() { c.store = storetest.Memory{} })
		defer c.Close()
		store.then(func() {}, func() {}, func() { // it has restored a region
			c.kill(c.nodes[0])
			c.start(c.nodes[0])
		})
		c.must(c.RestoreTable(t.Context(), store, saved, restoreAs("t")))
		c.kill(c.nodes[1])
		c.wantKeys("t", counts)

		c.replaceCluster(0, func() {})
		defer c.Close()
		c.run = inMemory(c.cluster)
		c.start(c.newNode())
		options := restoreAs("t")
		options.Storage = metasrvpb.StorageKind_STORAGE_KIND_LOCAL
		c.must(c.RestoreTable(t.Context(), store, saved, options))
		c.wantKeys("t", counts)
	})
}

func TestExportThatBreaksOffIsRepeated(t *testing.T) {
	simulateWith(t, onDisk, 1, func(t *testing.T, c *cluster) {
		counts := c.fillKeys("t")
		leader := c.leaderOf(0)
		leader.faults.set("Scan", func() error {
			c.net.Crash(leader.host)
			return nil
		})
		store := c.newStore()
		saved := c.backUpTable(store)
		c.must(c.RestoreTable(t.Context(), store, saved, restoreAs("copy")))
		c.wantKeys("copy", counts)
	})
}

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

func TestFailedBackupLeavesNothing(t *testing.T) {
	simulate(t, 2, func(t *testing.T, c *cluster) {
		c.fillKeys("t")
		store := c.newStore()
		ctx, interrupt := context.WithCancel(t.Context())
		defer interrupt()
		flaky := func() error { return errors.New("the store is slow to start") }
		for _, test := range []struct {
			want string
			step func() error
		}{
			{"permission denied", func() error { return fs.ErrPermission }},
			{"disappeared during the backup", func() error { return os.Remove(store.files(".part")[0]) }},
			{"context canceled", func() error {
				interrupt()
				return ctx.Err()
			}},
		} {
			store.steps = []func() error{flaky, func() error { return nil }, test.step}
			if _, err := c.BackupTable(ctx, "t", store, oneAtATime); err == nil || !strings.Contains(err.Error(), test.want) {
				t.Errorf("got %v, want %q", err, test.want)
			}
			if left := store.files(""); len(left) > 0 {
				t.Errorf("after %q, the store has %v", test.want, left)
			}
		}

		for _, n := range c.nodes {
			c.kill(n)
		}
		began := time.Now()
		_, err := c.BackupTable(t.Context(), "t", store, oneAtATime)
		if took := time.Since(began); err == nil || !strings.Contains(err.Error(), "no progress") || took > 3*time.Minute {
			t.Errorf("without datanodes, the backup ends after %s with %v", took, err)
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

// flippingStream flips a bit of the first data that it receives.
type flippingStream struct {
	grpc.ClientStream
	flipped *bool
}

func (s flippingStream) RecvMsg(message any) error {
	err := s.ClientStream.RecvMsg(message)
	if resp, ok := message.(*datanodepb.ExportResponse); ok && len(resp.GetData()) > 0 && !*s.flipped {
		resp.Data[0] ^= 1
		*s.flipped = true
	}
	return err
}

func TestBackupAndRestoreAfterSmallFaults(t *testing.T) {
	simulateWith(t, onDisk, 1, func(t *testing.T, c *cluster) {
		counts := c.fillKeys("t")
		store := c.newStore()
		flipped := false
		flip := func(
			ctx context.Context, desc *grpc.StreamDesc, conn *grpc.ClientConn, method string, open grpc.Streamer, options ...grpc.CallOption,
		) (grpc.ClientStream, error) {
			stream, err := open(ctx, desc, conn, method, options...)
			return flippingStream{stream, &flipped}, err
		}
		backups := tablebackup.New(c.Metasrv(), append(c.clientConfig(c.net.Host(frontendHost)).DialOptions, grpc.WithStreamInterceptor(flip))...)
		saved, err := backups.Backup(t.Context(), frontend.TableName("t"), store, oneAtATime)
		c.must(errors.Join(err, backups.Close()))

		loads := 0
		c.nodes[1].faults.set("Load", func() error {
			loads++
			return errors.New("the engine refuses these rows")
		})
		err = c.RestoreTable(t.Context(), store, saved, restoreAs("copy"))
		if !flipped || loads != 3 || err == nil || !strings.Contains(err.Error(), "the engine refuses these rows") {
			t.Errorf("flipped: %t; %d attempts have ended with %v", flipped, loads, err)
		}
		c.nodes[1].faults.set("Load", nil)

		// A restore that was killed still has the name.
		_, err = c.Metasrv().TableBackups().BeginRestore(t.Context(), &metasrvpb.BeginTableRestoreRequest{Table: frontend.KeyValueTable("copy", 1, 3)})
		c.must(err)
		c.must(c.RestoreTable(t.Context(), store, saved, restoreAs("copy")))
		c.wantKeys("copy", counts)
	})
}

// A node runs two exports at a time, and the others wait for longer than their callers' timeout.
func TestBackupsTakeTurnsWithinTheirRate(t *testing.T) {
	simulateWith(t, onDisk, 7, func(t *testing.T, c *cluster) {
		counts := c.fillKeys("t")
		c.setLimit("max_rcu_per_second", 1)
		var mu sync.Mutex
		running := map[metasrv.NodeID]int{}
		scans := 0
		most := 0
		count := func(n *node, change int) {
			mu.Lock()
			defer mu.Unlock()
			running[n.id] += change
			scans += max(0, change)
			most = max(most, running[n.id])
		}
		for _, n := range c.nodes {
			n.faults.set("Scan", func() error {
				count(n, 1)
				defer count(n, -1)
				time.Sleep(70 * time.Second)
				return nil
			})
		}
		store := c.newStore()
		var last tablebackup.Progress
		saved, err := c.BackupTable(t.Context(), "t", store, tablebackup.Options{Parallel: 7, OnProgress: func(p tablebackup.Progress) { last = p }})
		c.must(err)
		if want := (tablebackup.Progress{Done: 7, Total: 7, Bytes: saved.Bytes()}); most != maxBackupCalls || scans != 7 || last != want {
			t.Errorf("%d scans, up to %d on a node, and the progress %+v", scans, most, last)
		}

		options := restoreAs("copy")
		options.BytesPerSecond = saved.Bytes() / 10
		began := time.Now()
		c.must(c.RestoreTable(t.Context(), store, saved, options))
		if took := time.Since(began); took < 25*time.Second || took > 35*time.Second {
			t.Errorf("three replicas of 10 s each took %s", took)
		}
		c.wantKeys("copy", counts)
	})
}

func TestBackupNamesADatanodeWithoutTheService(t *testing.T) {
	withoutService := func(c *cluster) func(context.Context, Config) error {
		hide := func(service any, stream grpc.ServerStream, info *grpc.StreamServerInfo, next grpc.StreamHandler) error {
			if strings.Contains(info.FullMethod, datanodepb.Backup_ServiceDesc.ServiceName) {
				return status.Error(codes.Unimplemented, "unknown service")
			}
			return next(service, stream)
		}
		return func(ctx context.Context, cfg Config) error {
			cfg.ServerOptions = []grpc.ServerOption{grpc.StreamInterceptor(hide)}
			return inMemory(c)(ctx, cfg)
		}
	}
	simulateWith(t, withoutService, 1, func(t *testing.T, c *cluster) {
		_, err := c.BackupTable(t.Context(), "t", c.newStore(), oneAtATime)
		if !errors.Is(err, tablebackup.ErrNotOffered) || !strings.Contains(err.Error(), fmt.Sprint("on node ", c.leaderOf(0).id)) {
			t.Errorf("got %v", err)
		}
	})
}
