package backup

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"go.uber.org/goleak"

	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/raftfsm/disk"
	"github.com/metasrv/metasrv/raftfsm/machine"
	"github.com/metasrv/metasrv/raftfsm/snapshot"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

const testCluster = 77

// stateAt returns a small state at a revision.
func stateAt(revision uint64) snapshot.Snapshot { return stateOf(revision, 10_000) }

// stateOf returns a state with a value of some size.
func stateOf(revision uint64, size int) snapshot.Snapshot {
	pairs := map[string][]byte{"kv/a": []byte("1"), "kv/b": incompressible(size)}
	view := machine.NewView(machine.Position{}, maps.All(pairs)).WithPosition(machine.Position{Index: revision + 9, Term: 2, Revision: revision})
	return snapshot.Snapshot{
		Meta: &storagepb.ImageMeta{
			Version: snapshot.Version, ClusterId: testCluster, Index: revision + 9, Term: 2, Revision: revision,
			Keys: uint64(len(pairs)), StateHash: view.Hash(),
		},
		Pairs: view.Ascend("", ""),
	}
}

// incompressible returns the same random bytes each time, because some file systems compress files.
func incompressible(size int) []byte {
	b := make([]byte, size)
	_, _ = rand.NewChaCha8([32]byte{}).Read(b) // never fails
	return b
}

func openFolder(t *testing.T, dir string) Store {
	t.Helper()
	s, err := Open(dir, Options{Writer: "m1"})
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func filesIn(t *testing.T, dir string) []string {
	t.Helper()
	entries, err := os.ReadDir(dir)
	if err != nil {
		t.Fatal(err)
	}
	names := make([]string, len(entries))
	for i, e := range entries {
		names[i] = e.Name()
	}
	return names
}

func TestNames(t *testing.T) {
	name := Name{ClusterID: 4830896148323016013, Time: time.Date(2026, 12, 21, 9, 25, 0, 0, time.UTC), Revision: 57}
	const file = "metasrv-4830896148323016013-20261221T092500Z-r57.snap"
	if got := name.String(); got != file {
		t.Errorf("the name is %s", got)
	}
	if got, ok := ParseName(file); !ok || got != name {
		t.Errorf("parsed %v, %v", got, ok)
	}
	restored := name
	restored.Incarnation = 255
	if got, ok := ParseName(strings.Replace(file, "r57", "r57-i00000000000000ff", 1)); !ok || got != restored {
		t.Errorf("parsed %v, %v after a restore", got, ok)
	}
	for _, other := range []string{
		"", "metasrv-", "backup.snap", file + ".old", "x" + file, strings.Replace(file, "r57", "57", 1), strings.Replace(file, "r57", "r057", 1),
		strings.Replace(file, "2026", "2026-", 1), strings.TrimSuffix(file, ".snap"), "metasrv-1-m1.part",
		strings.Replace(file, "r57", "r57-i0000000000000000", 1), strings.Replace(file, "r57", "r57-iff", 1), strings.Replace(file, "r57", "r57-i00000000000000ff-", 1),
	} {
		if got, ok := ParseName(other); ok {
			t.Errorf("%q counts as backup %v", other, got)
		}
	}
}

// A backup that is damaged while it is written gets no name, and leaves no file.
func TestOnlyGoodBackupsAreSaved(t *testing.T) {
	dir := t.TempDir()
	store := openFolder(t, dir)
	name := Name{ClusterID: testCluster, Time: time.Unix(1_800_000_000, 0).UTC(), Revision: 5}
	bad := stateAt(5)
	bad.Meta.StateHash++
	if _, err := store.Save(t.Context(), name, bad, nil); !errors.Is(err, snapshot.ErrDamaged) {
		t.Errorf("saved a state with another hash: %v", err)
	}
	if left := filesIn(t, dir); len(left) > 0 {
		t.Errorf("left behind: %v", left)
	}
	ended, cancel := context.WithCancelCause(t.Context())
	stopped := errors.New("stopped")
	cancel(stopped)
	if _, err := store.Save(ended, name, stateAt(5), nil); !errors.Is(err, stopped) {
		t.Errorf("saved after the end: %v", err)
	}
	// An interrupted process has left this file.
	if err := os.WriteFile(filepath.Join(dir, "metasrv-77-m1.part"), []byte("half"), 0o600); err != nil {
		t.Fatal(err)
	}
	info, err := store.Save(t.Context(), name, stateAt(5), nil)
	if err != nil || info.Revision != 5 || info.Keys != 2 || info.ClusterID != testCluster || info.Hash != stateAt(5).Meta.StateHash {
		t.Fatalf("saved %+v: %v", info, err)
	}
	if got := filesIn(t, dir); !slices.Equal(got, []string{name.String()}) {
		t.Errorf("the folder has %v", got)
	}
}

func TestVerifyFindsDamage(t *testing.T) {
	var b bytes.Buffer
	if err := stateAt(5).Write(&b); err != nil {
		t.Fatal(err)
	}
	if info, err := Verify(bytes.NewReader(b.Bytes())); err != nil || info.Bytes != int64(b.Len()) {
		t.Errorf("a whole backup: %+v, %v", info, err)
	}
	damaged := bytes.Clone(b.Bytes())
	damaged[len(damaged)/2] ^= 1
	for what, data := range map[string][]byte{"damaged": damaged, "shortened": b.Bytes()[:b.Len()-1], "empty": nil} {
		if _, err := Verify(bytes.NewReader(data)); !errors.Is(err, snapshot.ErrDamaged) {
			t.Errorf("a backup that is %s: %v", what, err)
		}
	}
	later := stateAt(5)
	later.Meta.ClusterVersion = machine.EntryVersion + 1
	b.Reset()
	if err := later.Write(&b); err != nil {
		t.Fatal(err)
	}
	if _, err := Verify(&b); err == nil || !strings.Contains(err.Error(), "command version") {
		t.Errorf("a backup that needs a later release: %v", err)
	}
}

// Faults of a folder name what the operator can do.
func TestFaultsOfAFolder(t *testing.T) {
	name := Name{ClusterID: testCluster, Time: time.Unix(1_800_000_000, 0).UTC(), Revision: 5}
	missing := filepath.Join(t.TempDir(), "backups")
	_, listed := openFolder(t, missing).List(t.Context())
	_, saved := openFolder(t, missing).Save(t.Context(), name, stateAt(5), nil)
	for _, err := range []error{listed, saved} {
		if err == nil || !strings.Contains(err.Error(), "mount the volume of "+missing) {
			t.Errorf("a missing folder: %v", err)
		}
	}
	dir := t.TempDir()
	store, err := Open(dir, Options{Writer: "m1", MinFree: 1 << 60})
	if err != nil {
		t.Fatal(err)
	}
	// The unfinished backup of a killed member must not keep the folder full.
	if err := os.WriteFile(filepath.Join(dir, name.tempName("m1")), []byte("half"), 0o600); err != nil {
		t.Fatal(err)
	}
	wants := "the backup needs 1 MiB, and 1099511627776 MiB must stay free: make space"
	if _, err := store.Save(t.Context(), name, stateAt(5), nil); err == nil || !strings.Contains(err.Error(), wants) {
		t.Errorf("a full folder: %v", err)
	}
	if left := filesIn(t, dir); len(left) > 0 {
		t.Errorf("left behind: %v", left)
	}
}

// Backups on the disk of the data must not fill it so far that the member refuses writes.
func TestBackupsLeaveSpaceForTheData(t *testing.T) {
	dir, data := t.TempDir(), t.TempDir()
	free, err := disk.FreeSpace(dir)
	if err != nil {
		t.Fatal(err)
	}
	for dataDir, want := range map[string]bool{"": true, data: false} {
		store, err := Open(dir, Options{Writer: "m1", MinFree: free / 2, DataDir: dataDir})
		if err != nil {
			t.Fatal(err)
		}
		name := Name{ClusterID: testCluster, Time: time.Unix(1_800_000_000, 0).UTC(), Revision: 5}
		if _, err := store.Save(t.Context(), name, stateAt(5), nil); (err == nil) != want || err != nil && !strings.Contains(err.Error(), "MiB must stay") {
			t.Errorf("with the data in %q, half of the disk must stay free: %v", dataDir, err)
		}
	}
}

// Without a clear choice, nothing is restored.
func TestChoose(t *testing.T) {
	const (
		first    = "metasrv-77-20261220T092500Z-r9.snap"
		second   = "metasrv-77-20261221T092500Z-r57.snap"
		restored = "metasrv-77-20261221T102500Z-r9000-i00000000000000ff.snap"
	)
	for _, c := range []struct {
		files      []string
		want, fail string
	}{
		{files: nil, fail: "there are no backups"},
		{files: []string{second, first, "metasrv-9-notes.snap"}, want: second},
		{files: []string{first, second, restored}, want: restored},
		{files: []string{first, second, "metasrv-77-20220101T102500Z-r940.snap"}, fail: "r940.snap has a later revision"},
		{files: []string{second, "metasrv-78-20261220T092500Z-r1.snap"}, fail: "clusters 78 and 77: name the file"},
		// A second cluster was restored for a test, while the first one ran.
		{files: []string{second, restored, "metasrv-77-20261221T112500Z-r60.snap"}, fail: "went on without the restore"},
		{files: []string{restored, "metasrv-77-20261221T112500Z-r60.snap", strings.Replace(restored, "T10", "T12", 1)}, fail: "went on without the restore"},
	} {
		dir := t.TempDir()
		for _, name := range c.files {
			if err := os.WriteFile(filepath.Join(dir, name), nil, 0o600); err != nil {
				t.Fatal(err)
			}
		}
		got, err := ResolveBackupPath(t.Context(), dir)
		if c.fail == "" && (err != nil || got != filepath.Join(dir, c.want)) || c.fail != "" && (err == nil || !strings.Contains(err.Error(), c.fail)) {
			t.Errorf("of %v, it chose %s, %v", c.files, got, err)
		}
		if c.want != "" {
			if again, err := ResolveBackupPath(t.Context(), got); err != nil || again != got {
				t.Errorf("of %s, it chose %s, %v", got, again, err)
			}
		}
	}
}

// logged collects the log of a schedule.
type logged struct{ bytes.Buffer }

func (l *logged) logger() *slog.Logger { return slog.New(slog.NewTextHandler(&l.Buffer, nil)) }
