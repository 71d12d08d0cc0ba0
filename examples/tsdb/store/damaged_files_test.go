package store_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"runtime/debug"
	"strings"
	"testing"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/examples/tsdb/internal/pagesums"
	tsdbpb "github.com/metasrv/metasrv/examples/tsdb/proto/tsdb/v1"
	"github.com/metasrv/metasrv/examples/tsdb/store"
	"github.com/metasrv/metasrv/internal/devtools/filedamage"
	"github.com/metasrv/metasrv/internal/devtools/seed"
	"github.com/metasrv/metasrv/internal/devtools/testwait"
)

// crashedFolder returns the files of a running store with two replicas. Each has rows in its
// database file, and later ones in its write-ahead log. The second replica is chunked.
func crashedFolder(t *testing.T) filedamage.Folder {
	s := open(t, t.TempDir())
	chunked := definition(firstVersion(keyed()))
	chunked.Route.RegionId = uint64(metasrv.NewRegionID(1025, 0))
	for _, d := range []*tsdbpb.CreateRegionRequest{definition(keyed()), chunked} {
		r := create(t, s, d)
		for i := range 6 {
			host := strings.Repeat(fmt.Sprint(i), 2000*i) // some need overflow pages
			write(t, r, fmt.Sprint(i), rowsOf(t, keyed(), []any{host, int64(i), 1.5}))
			if i == 3 {
				must(t, r.Flush(t.Context()))
			}
		}
	}
	return filedamage.Read(t, s.Path())
}

// inspectFolder describes the identity of a store, and its intact replicas by their files.
func inspectFolder(t *testing.T, dir string) (map[string]string, error) {
	s, err := store.Open(t.Context(), store.Config{Folder: dir, NodeID: 1})
	if err != nil {
		return nil, err
	}
	found := map[string]string{"node.json": fmt.Sprint(s.ClusterID(), s.StorageUUID())}
	for _, r := range s.Replicas() {
		var rows strings.Builder
		err := r.Query(t.Context(), &tsdbpb.QueryRequest{Columns: names(keyed())}, func(b *tsdbpb.RowBatch) error {
			rows.WriteString(b.String())
			return nil
		})
		if err == nil { // a copy reads all tables
			err = r.ReadSnapshot(t.Context(), func(file io.Reader) error {
				_, err := io.Copy(&rows, file)
				return err
			})
		}
		if err == nil {
			found[r.File()] = fmt.Sprint(r.Definition(), r.State(), rows.String())
		} else if !errors.Is(r.DamageError(), store.ErrDamaged) {
			t.Errorf("%s reports no damage, but fails: %v", r.File(), err)
		}
	}
	return found, s.Close()
}

// After the damage of any file, each replica is unchanged or damaged, or the store refuses to open.
func TestDamageOfEachFile(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	intact := crashedFolder(t)
	intact.Write(t, dir)
	want, err := inspectFolder(t, dir)
	if err != nil || len(want) != 3 {
		t.Fatalf("%d intact files, %v", len(want), err)
	}
	for _, damage := range intact.Damages(seed.ForSingleRun(t), 4) {
		damage.Write(t, dir)
		got, err := inspectFolder(t, dir)
		if err != nil {
			if damage.Path != "node.json" || !strings.Contains(err.Error(), damage.Path) {
				t.Errorf("%s: the store doesn't open: %v", damage, err)
			}
			continue
		}
		for file := range want {
			if _, intact := got[file]; got[file] != want[file] && (intact || !strings.HasPrefix(damage.Path, file)) {
				t.Errorf("%s: %s has changed", damage, file)
			}
		}
	}
}

// flipLast flips a bit in the last occurrence of text in a file.
func flipLast(t *testing.T, path, text string) {
	t.Helper()
	data, err := os.ReadFile(path)
	must(t, err)
	data[strings.LastIndex(string(data), text)] ^= 1
	must(t, os.WriteFile(path, data, 0o600))
}

func wantWrongChecksum(t *testing.T, r *store.Replica) {
	t.Helper()
	if err := r.DamageError(); !errors.Is(err, store.ErrDamaged) || !strings.Contains(err.Error(), "wrong checksum") {
		t.Errorf("got %v, want a wrong checksum", err)
	}
}

// A checkpoint must not give a damaged page a new checksum.
func TestDamagedWALOfARunningStoreIsFound(t *testing.T) {
	t.Parallel()
	s := open(t, t.TempDir())
	r := create(t, s, definition(keyed()))
	write(t, r, "1", rowsOf(t, keyed(), []any{"needle", int64(1), 1.5}))
	flipLast(t, filepath.Join(s.Path(), r.File()+"-wal"), "needle")
	_ = r.Flush(t.Context()) // the replica has the error
	wantWrongChecksum(t, r)
}

// The replica stays damaged, although SQLite would drop the end of the log.
func TestShortenedWALIsFoundAtEachStart(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	crashedFolder(t).Write(t, dir)
	must(t, os.Truncate(filepath.Join(dir, "region-1024-3-7.db-wal"), 5000))
	for range 2 {
		s := open(t, dir)
		wantWrongChecksum(t, s.Replicas()[0])
		must(t, s.Close())
	}
}

// A release deletes the checksums at its start, and then changes the files without them.
func TestFilesOfAReleaseGetChecksums(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	files := crashedFolder(t)
	maps.DeleteFunc(files, func(path string, _ []byte) bool { return strings.Contains(path, ".tmp") })
	files.Write(t, dir)
	s := open(t, dir)
	r := s.Replicas()[0]
	path := filepath.Join(dir, r.File())
	write(t, r, "new", rowsOf(t, keyed(), []any{"new", int64(1), 1.5}))
	testwait.Poller{Timeout: time.Minute, Interval: time.Millisecond}.Until(t, "the file has checksums", func() bool { return pagesums.IsComplete(path) })
	must(t, s.Close())

	flipLast(t, path, "leader_epoch")
	wantWrongChecksum(t, open(t, dir).Replicas()[0])
}

// pollingContext calls poll whenever a loop checks whether the context is done.
type pollingContext struct {
	context.Context
	poll func()
}

func (c pollingContext) Err() error {
	c.poll()
	return c.Context.Err()
}

// The checksums of a large copy take long, and heartbeats must list the replica meanwhile.
func TestReplicaIsListedWhileItsCopyGetsChecksums(t *testing.T) {
	t.Parallel()
	c := startCopied(t, 3, 0)
	path := filepath.Join(c.folder, c.follower.File())
	ctx := pollingContext{t.Context(), func() {
		if !strings.Contains(string(debug.Stack()), "addChecksums") {
			return // database/sql also polls, in goroutines that may run late
		}
		if _, err := c.store.Replica(region); err != nil {
			t.Error(err)
		}
	}}
	must(t, c.install(ctx, t, c.snapshot(t)))
	if !pagesums.IsComplete(path) {
		t.Error("the copy has no checksums")
	}
}

// The files of a crash at each stage of a checkpoint have no damage.
func TestCrashDuringACheckpointIsNoDamage(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	before := crashedFolder(t)
	before.Write(t, dir)
	want, err := inspectFolder(t, dir)
	must(t, err)
	after := filedamage.Read(t, dir)
	for _, written := range []string{".db", pagesums.Suffix} {
		crashed := maps.Clone(before)
		for path, data := range after {
			if strings.HasSuffix(path, written) {
				crashed[path] = data
			}
		}
		crashed.Write(t, dir)
		if got, err := inspectFolder(t, dir); err != nil || !maps.Equal(got, want) {
			t.Errorf("if only *%s was written: %d intact files, %v", written, len(got), err)
		}
	}
}
