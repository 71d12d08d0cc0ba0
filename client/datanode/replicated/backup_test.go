package replicated

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client/frontend"
	"github.com/metasrv/metasrv/client/tablebackup"
	"github.com/metasrv/metasrv/internal/devtools/storetest"
	datanodepb "github.com/metasrv/metasrv/proto/metasrv/datanode/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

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
