package tablebackup

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/backup"
	"github.com/metasrv/metasrv/client/frontend"
	"github.com/metasrv/metasrv/internal/bucket/buckettest"
	datanodepb "github.com/metasrv/metasrv/proto/metasrv/datanode/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

var orders = frontend.TableName("orders")

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func open(t *testing.T, location string) Store {
	store, err := backup.OpenFiles(location, backup.Options{})
	must(t, err)
	return store
}

// withEachStore runs a test on a folder and on a bucket.
func withEachStore(t *testing.T, test func(t *testing.T, store Store)) {
	t.Run("folder", func(t *testing.T) { test(t, open(t, t.TempDir())) })
	t.Run("bucket", func(t *testing.T) {
		server, _ := buckettest.NewS3(t)
		buckettest.Start(t, server)
		test(t, open(t, "s3://backups/rows"))
	})
}

// saveParts stores the parts of a backup that has begun some time ago, and takes a minute.
func saveParts(t *testing.T, store Store, table metasrv.TableName, ago time.Duration, from Origin, data ...[]byte) Backup {
	began := time.Now().UTC().Add(-ago)
	b, _ := backupNamed(table, began.Format(idLayout)+"-abcdef")
	parts := &partWriter{files: files{store}, folder: b.partsFolder(), region: &datanodepb.RegionBackup{}}
	for _, message := range append(data, []byte("rows")) {
		must(t, parts.write(t.Context(), message))
	}
	must(t, parts.flush(t.Context()))
	b.Manifest = &datanodepb.BackupManifest{
		Version: manifestVersion, Id: b.ID, ClusterId: from.ClusterID, ClusterIncarnation: from.Incarnation, CompletedAtMs: began.Add(time.Minute).UnixMilli(),
		Table: &metasrvpb.Table{TableName: nameToProto(table)}, Regions: []*datanodepb.RegionBackup{parts.region},
	}
	return b
}

func save(t *testing.T, store Store, table metasrv.TableName, ago time.Duration, from Origin, data ...[]byte) Backup {
	b := saveParts(t, store, table, ago, from, data...)
	must(t, files{store}.putManifest(t.Context(), b))
	return b
}

func idsOf(backups ...Backup) (ids []string) {
	for _, b := range backups {
		ids = append(ids, b.ID)
	}
	return ids
}

func TestEachNameHasItsOwnFolder(t *testing.T) {
	withEachStore(t, func(t *testing.T, store Store) {
		var want []metasrv.TableName
		for _, name := range []string{"orders", "Orders", "a/b", "a_b", "..", "größe <&>", "\u2028", strings.Repeat("é", 120), strings.Repeat("é", 121)} {
			want = append(want, frontend.TableName(name))
		}
		want = append(want, metasrv.TableName{Catalog: "a.b", Schema: "c", Table: "d"}, metasrv.TableName{Catalog: "a", Schema: "b.c", Table: "d"})
		for _, table := range want {
			save(t, store, table, 0, Origin{})
		}
		saveParts(t, store, frontend.TableName("interrupted"), 0, Origin{})
		got, err := Tables(t.Context(), store)
		if err != nil || len(got) != len(want) {
			t.Fatalf("tables %q (%v), want %q", got, err, want)
		}
		for _, table := range want {
			backups, err := List(t.Context(), store, table)
			if !slices.Contains(got, table) || len(backups) != 1 || Verify(t.Context(), store, backups[0], Options{}) != nil {
				t.Errorf("table %q has the backups %v (%v)", table, backups, err)
			}
		}
	})
}

func TestPruneKeepsTheLastOfEachCluster(t *testing.T) {
	withEachStore(t, func(t *testing.T, store Store) {
		const day = 24 * time.Hour
		original := Origin{ClusterID: 1}
		oldest := save(t, store, orders, 9*day, original)
		damaged := save(t, store, orders, 8*day, original)
		must(t, store.Put(t.Context(), damaged.manifestFile(), []byte("{}")))
		kept := []Backup{damaged, save(t, store, orders, 7*day, original), save(t, store, orders, 6*day, original)}
		for i, other := range []Origin{{1, 5}, {1, 5}, {2, 0}} {
			kept = append(kept, save(t, store, orders, time.Duration(5-i)*day, other))
		}
		incomplete := save(t, store, orders, 36*time.Hour, original)
		must(t, store.Put(t.Context(), incomplete.partsFolder()+"other", nil))
		must(t, store.Delete(t.Context(), incomplete.partsFolder()+incomplete.Manifest.GetRegions()[0].GetParts()[0].GetName()))
		kept = append(kept, incomplete)
		running := saveParts(t, store, orders, 10*day, original)
		killed, _ := backupNamed(orders, time.Now().Add(-2*day).UTC().Format(idLayout)+"-abcdef")
		must(t, store.Put(t.Context(), killed.partsFolder()+fmt.Sprintf(partNameFormat+partSuffix, 1, 0, killed.Time.Unix(), "ab"), nil))
		must(t, DeleteLeftovers(t.Context(), store))
		must(t, store.Put(t.Context(), folderOf(orders)+"notes.json", nil))

		deleted, err := Prune(t.Context(), store, orders, 2)
		if err != nil || !slices.Equal(idsOf(deleted...), idsOf(oldest)) {
			t.Errorf("deleted %v (%v), want %s", idsOf(deleted...), err, oldest.ID)
		}
		want := []string{running.ID + "/", "notes.json"}
		for _, b := range kept {
			want = append(want, b.ID+"/", b.ID+manifestSuffix)
		}
		got, err := store.List(t.Context(), folderOf(orders))
		if !slices.Equal(slices.Sorted(slices.Values(got)), slices.Sorted(slices.Values(want))) {
			t.Errorf("the store has %v (%v), want %v", got, err, want)
		}
	})
}

func TestFindChoosesABackup(t *testing.T) {
	store := open(t, t.TempDir())
	first := save(t, store, orders, 3*time.Hour, Origin{})
	second := save(t, store, orders, 2*time.Hour, Origin{})
	rehearsed := saveParts(t, store, orders, 90*time.Minute, Origin{})
	rehearsed.Manifest.Rehearsal = true
	must(t, files{store}.putManifest(t.Context(), rehearsed))
	saveParts(t, store, orders, time.Hour, Origin{})
	for selector, want := range map[Selector]string{
		{}:                                     second.ID,
		{ID: first.ID}:                         first.ID,
		{ID: rehearsed.ID}:                     rehearsed.ID,
		{ID: "nonsense"}:                       "",
		{Before: time.Now()}:                   second.ID,
		{Before: second.Time.Add(time.Second)}: first.ID, // the second one may have later writes
		{Before: first.Time}:                   "",
	} {
		got, err := Find(t.Context(), store, orders, selector)
		if got.ID != want || errors.Is(err, ErrNoBackup) != (want == "") {
			t.Errorf("%+v chooses %q (%v), want %q", selector, got.ID, err, want)
		}
	}
}

func TestFindPrefersTheOwnCluster(t *testing.T) {
	store := open(t, t.TempDir())
	original := save(t, store, orders, 3*time.Hour, Origin{1, 0})
	restored := save(t, store, orders, 2*time.Hour, Origin{1, 5})
	staging := save(t, store, orders, time.Hour, Origin{2, 0})
	for selector, want := range map[Selector]string{
		{Prefer: Origin{1, 0}}:               original.ID,
		{Prefer: Origin{1, 6}}:               restored.ID,
		{Prefer: Origin{3, 0}}:               "",
		{Prefer: Origin{1, 0}, ClusterID: 2}: staging.ID,
	} {
		got, err := Find(t.Context(), store, orders, selector)
		if got.ID != want || errors.Is(err, ErrAmbiguous) != (want == "") {
			t.Errorf("%+v chooses %q (%v), want %q", selector, got.ID, err, want)
		}
	}
}

func TestChangedManifest(t *testing.T) {
	store := open(t, t.TempDir())
	other := save(t, store, orders, 2*time.Hour, Origin{ClusterID: 7})
	b := save(t, store, orders, time.Hour, Origin{ClusterID: 7})
	path := filepath.Join(store.String(), b.manifestFile())
	intact, err := os.ReadFile(path)
	must(t, err)
	misplaced, err := store.Get(t.Context(), other.manifestFile())
	must(t, err)
	newer := `{"version":1,"laterField":1}`
	for _, test := range []struct {
		content []byte
		want    string
	}{
		{append([]byte("\uFEFF"), bytes.ReplaceAll(intact, []byte("\n"), []byte("\r\n"))...), ""},
		{bytes.Replace(intact, []byte(`"7"`), []byte(`"6"`), 1), "wrong checksum"},
		{intact[:len(intact)/2], "no manifest"},
		{nil, "no manifest"},
		{misplaced, "belongs to backup " + other.ID},
		{fmt.Appendf(nil, `{"sha256":%q,"backup":%s}`, checksum([]byte(newer)), newer), "newer release"},
	} {
		must(t, os.WriteFile(path, test.content, 0o600))
		got, err := Find(t.Context(), store, orders, Selector{})
		isNamed := err != nil && strings.Contains(err.Error(), test.want) && strings.Contains(err.Error(), path)
		if got.ID != b.ID || isNamed != (test.want != "") {
			t.Errorf("got %s (%v), want %s and %q", got.ID, err, b.ID, test.want)
		}
	}
}

func TestVerifyNamesEachDamagedPart(t *testing.T) {
	withEachStore(t, func(t *testing.T, store Store) {
		b := save(t, store, orders, 0, Origin{}, slices.Repeat([][]byte{make([]byte, 1<<20)}, 4)...)
		parts := b.Manifest.GetRegions()[0].GetParts()
		if len(parts) != 2 || parts[0].GetSizeBytes() != partBytes {
			t.Fatalf("parts: %v", parts)
		}
		must(t, Verify(t.Context(), store, b, Options{}))
		must(t, store.Delete(t.Context(), b.partsFolder()+parts[0].GetName()))
		must(t, store.Put(t.Context(), b.partsFolder()+parts[1].GetName(), []byte("rowz")))
		err := Verify(t.Context(), store, b, Options{})
		if !errors.Is(err, ErrDamaged) || !strings.Contains(err.Error(), parts[0].GetName()) || !strings.Contains(err.Error(), parts[1].GetName()) {
			t.Errorf("got %v", err)
		}
	})
}

func TestMissingLocationIsNamedAtOnce(t *testing.T) {
	server, _ := buckettest.NewS3(t)
	buckettest.Start(t, server)
	unmounted := filepath.Join(t.TempDir(), "volume")
	for location, want := range map[string]string{unmounted: "mount the volume", "s3://absent/rows": "create the bucket"} {
		store := open(t, location)
		_, listErr := Tables(t.Context(), store)
		for _, err := range []error{listErr, store.Put(t.Context(), "tables/t/file", nil)} {
			if !isPermanent(err) || !strings.Contains(err.Error(), want) {
				t.Errorf("%s: got %v, want %q", location, err, want)
			}
		}
	}
	if _, err := open(t, t.TempDir()).Get(t.Context(), "tables/../../secret"); !errors.Is(err, fs.ErrInvalid) {
		t.Errorf("a name outside of the store: %v", err)
	}
}

// A pipe without a writer hangs like a network drive.
func TestHangingFolderIsInterrupted(t *testing.T) {
	store := open(t, t.TempDir())
	pipe := filepath.Join(store.String(), "pipe")
	must(t, syscall.Mkfifo(pipe, 0o600))
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Millisecond)
	defer cancel()
	if _, err := store.Get(ctx, "pipe"); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("got %v", err)
	}
	must(t, os.WriteFile(pipe, nil, 0o600))
}

// slowStore takes a fixed time for each Put.
type slowStore struct {
	Store
	takes time.Duration
}

func (s slowStore) Put(ctx context.Context, _ string, _ []byte) error {
	select {
	case <-time.After(s.takes):
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

func TestSlowStoreGetsMoreTimeAndHangingOneFails(t *testing.T) {
	store := open(t, t.TempDir())
	synctest.Test(t, func(t *testing.T) {
		must(t, files{slowStore{store, 5 * time.Minute}}.put(t.Context(), "part", nil))
		if err := (files{slowStore{store, 24 * time.Hour}}).put(t.Context(), "part", nil); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("got %v", err)
		}
	})
}
