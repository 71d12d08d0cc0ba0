package e2e

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/internal/devtools/seed"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// If the disks of all members are full, writes are refused with an error that says so. Reads
// continue, and no process ends. When there is space again, writes continue without a restart.
func TestFullDisk(t *testing.T) {
	t.Parallel()
	for store, diskMiB := range map[string]int{"boltdb": 256, "wal": 256 + 3*64} { // a segment of 64 MiB exists from the start
		t.Run(store, func(t *testing.T) {
			t.Parallel()
			fullDisk(t, store, diskMiB)
		})
	}
}

func fullDisk(t *testing.T, store string, diskMiB int) {
	t.Helper()
	dir := smallDisk(t, diskMiB)
	c := newClusterIn(t, dir, "--min-free-disk", "64MiB", "--log-store", store)
	leader := c.leader()
	kvs := metasrvpb.NewStoreClient(leader.conn)
	put := func(key string) error {
		for {
			ctx, cancel := context.WithTimeout(t.Context(), waitLimit)
			_, err := kvs.Put(ctx, &metasrvpb.PutRequest{Key: []byte(key), Value: []byte("v")})
			cancel()
			if client.Reason(err) != "NOT_LEADER" {
				return err
			}
			leader = c.leader() // a busy machine may bring another one
			kvs = metasrvpb.NewStoreClient(leader.conn)
		}
	}
	if err := put("before"); err != nil {
		t.Fatal(err)
	}
	ballast := filepath.Join(dir, "ballast")
	if err := os.WriteFile(ballast, make([]byte, 200<<20), 0o600); err != nil {
		t.Fatal(err)
	}
	eventually(t, "writes are refused for the full disk", func() bool { return client.Reason(put("refused")) == "DISK_FULL" })
	t.Logf("refused with: %v", put("refused"))
	if err := fillUp(ballast); err != nil { // to the last byte
		t.Fatal(err)
	}
	for range 20 {
		read, err := kvs.Range(t.Context(), &metasrvpb.RangeRequest{Key: []byte("before")})
		if err != nil || len(read.Kvs) != 1 {
			t.Fatalf("a linearizable read on a full disk: %v", err)
		}
		if reason := client.Reason(put("refused")); reason != "DISK_FULL" {
			t.Fatalf("a write on a full disk ended with %q", reason)
		}
	}
	member, err := metasrvpb.NewClusterClient(leader.conn).Status(t.Context(), &metasrvpb.StatusRequest{})
	if err != nil || member.DiskFull == "" {
		t.Errorf("the status of the member says %v, %v", member, err)
	}
	if err := os.Remove(ballast); err != nil {
		t.Fatal(err)
	}
	eventually(t, "writes go on", func() bool { return put("after") == nil })
	for _, m := range c.members {
		select {
		case <-m.Done():
			t.Errorf("member %s has ended", m.ID)
		default:
		}
	}
	for _, key := range []string{"before", "after"} {
		if read, err := kvs.Range(t.Context(), &metasrvpb.RangeRequest{Key: []byte(key)}); err != nil || len(read.Kvs) != 1 {
			t.Errorf("%s was acknowledged and is lost: %v", key, err)
		}
	}
}

// smallDisk returns a folder on an empty file system of the given size. It skips the test if the
// process has no right to mount one.
func smallDisk(t *testing.T, sizeMiB int) string {
	t.Helper()
	dir := t.TempDir()
	if err := syscall.Mount("tmpfs", dir, "tmpfs", 0, fmt.Sprintf("size=%dm", sizeMiB)); err != nil {
		t.Skipf("no small file system: %v", err)
	}
	// After this unmount the file system has no path. So it disappears with the last process that
	// uses it, even if the test is killed.
	root, err := os.Open(dir)
	if err := errors.Join(err, syscall.Unmount(dir, syscall.MNT_DETACH)); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = root.Close() })
	return fmt.Sprintf("/proc/%d/fd/%d", os.Getpid(), root.Fd())
}

// fillUp writes to a file until its disk is full.
func fillUp(path string) error {
	file, err := os.OpenFile(path, os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	defer func() { _ = file.Close() }()
	for size := 1 << 20; size > 0; {
		if _, err := file.Write(make([]byte, size)); err != nil {
			size /= 2
		}
	}
	return nil
}

// One, two or all members are killed again and again while clients write. Afterwards every
// acknowledged write is there. METASRV_KILL_SECONDS sets the duration.
func TestEveryAcknowledgedWriteSurvivesKills(t *testing.T) {
	t.Parallel()
	for _, store := range []string{"boltdb", "wal"} {
		t.Run(store, func(t *testing.T) {
			t.Parallel()
			killUnderLoad(t, newCluster(t, "--log-store", store))
		})
	}
}

func killUnderLoad(t *testing.T, c *cluster) {
	t.Helper()
	cl := c.client()
	random := rand.New(rand.NewPCG(seed.ForSingleRun(t), 1))
	length := 5 * time.Second
	if s, err := strconv.Atoi(os.Getenv("METASRV_KILL_SECONDS")); err == nil {
		length = time.Duration(s) * time.Second
	}
	ctx, stop := context.WithCancel(t.Context())
	var writers sync.WaitGroup
	acknowledged := make([][]string, 8) // the keys of each writer
	var writing atomic.Int64            // the number of writers with an acknowledged write
	for w := range acknowledged {
		writers.Go(func() {
			for i := 1; ctx.Err() == nil; i++ {
				key := fmt.Appendf(nil, "w%d/%d", w, i) // a new key, so that no later write hides a loss
				if _, err := cl.Store().Put(ctx, &metasrvpb.PutRequest{Key: key, Value: key}); err == nil {
					if len(acknowledged[w]) == 0 {
						writing.Add(1)
					}
					acknowledged[w] = append(acknowledged[w], string(key))
				}
			}
		})
	}
	kills := 0
	for end := time.Now().Add(length); time.Now().Before(end); kills++ {
		time.Sleep(time.Duration(random.IntN(700)) * time.Millisecond) // load between two kills
		victims := random.Perm(3)[:1+random.IntN(3)]
		for _, v := range victims {
			c.kill(c.members[v])
		}
		for _, v := range victims {
			c.start(c.members[v])
		}
	}
	c.leader()
	eventually(t, "each writer has an acknowledged write", func() bool { return int(writing.Load()) == len(acknowledged) })
	stop()
	writers.Wait()
	keys := slices.Concat(acknowledged...)
	for _, key := range keys {
		read, err := cl.Store().Range(t.Context(), &metasrvpb.RangeRequest{Key: []byte(key)})
		if err != nil {
			t.Fatal(err)
		}
		if len(read.Kvs) != 1 || string(read.Kvs[0].Value) != key {
			t.Fatalf("the acknowledged key %s reads as %v", key, read.Kvs)
		}
	}
	t.Logf("%d times killed, %d writes acknowledged", kills, len(keys))
}
