package server

import (
	"context"
	"encoding/binary"
	"errors"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/metasrv/metasrv/backup"
	"github.com/metasrv/metasrv/config"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/snapshot"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// savedNow waits for a backup that has the current state of a member, and returns its name and
// description.
func savedNow(t *testing.T, store backup.Store, m *testMemberServer) (name backup.Name, info backup.Info) {
	t.Helper()
	eventually(t, "a backup has the current state", func() bool {
		files, err := store.List(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		if len(files) == 0 {
			return false
		}
		name = files[len(files)-1].Name
		file, err := store.Open(t.Context(), name)
		if err != nil {
			return false // it was removed meanwhile
		}
		defer func() { _ = file.Close() }()
		if info, err = backup.Verify(file); err != nil {
			t.Fatal(err)
		}
		return info.Index == m.Node().Snapshot().Meta.Index
	})
	return name, info
}

// writeBackup writes a state to a file, and returns its path.
func writeBackup(t *testing.T, s snapshot.Snapshot) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "backup.snap")
	file, err := os.Create(path)
	if err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(s.Write(file), file.Close()); err != nil {
		t.Fatal(err)
	}
	return path
}

// recordsIn returns the records in a backup.
func recordsIn(t *testing.T, path string) map[string][]byte {
	t.Helper()
	file, err := os.Open(path)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = file.Close() }() // it was only read
	records := map[string][]byte{}
	err = snapshot.Read(file, func(*storagepb.ImageMeta) error { return nil }, func(key, value []byte) error {
		records[string(key)] = value
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return records
}

// A running member, whose state has records of every kind, saves backups. One of them has the state
// of the member. A new cluster that is restored from it has the same state, except for what a
// restore changes on purpose.
func TestScheduledBackupIsRestored(t *testing.T) {
	t.Parallel()
	to := t.TempDir()
	member := restoreMember(t, writeBackup(t, goldenState(t)), func(c *Config) { c.Backups = Backups{To: to, Interval: time.Second, Retain: 1000} })
	addOpenWork(t, member.Node())
	awaitEvents(t, member.Server)
	store, err := backup.Open(to, backup.Options{})
	if err != nil {
		t.Fatal(err)
	}
	name, info := savedNow(t, store, member)
	now := member.Node().Snapshot()
	if now.Meta.Index == info.Index && now.Meta.StateHash != info.Hash {
		t.Errorf("the state of the member has the hash %x, but the backup has %x", now.Meta.StateHash, info.Hash)
	}
	if _, metrics := member.get(t, "/metrics"); !regexp.MustCompile(`(?m)^metasrv_backup_last_success_timestamp_seconds 1\.`).MatchString(metrics) ||
		!strings.Contains(metrics, "\nmetasrv_backup_interval_seconds 1\n") || !strings.Contains(metrics, "\nmetasrv_backup_failures_total 0\n") {
		t.Errorf("the metrics of backups are wrong:\n%s", metrics)
	}
	status, err := metasrvpb.NewClusterClient(member.conn).GetBackupStatus(timeout(t), &metasrvpb.GetBackupStatusRequest{})
	if err != nil || status.GetStore() != to || status.GetIntervalMs() != 1000 || status.GetListedAtMs() == 0 {
		t.Errorf("the status of the backups is %v, %v", status, err)
	}
	path := filepath.Join(to, name.String())
	saved := recordsIn(t, path)
	wantEveryKind(t, saved)
	restored := maps.Collect(restoreMember(t, path).Node().Snapshot().Pairs)
	isLaterEvent := func(key string, _ []byte) bool { return strings.HasPrefix(key, "sys/events/log/") && saved[key] == nil }
	maps.DeleteFunc(restored, isLaterEvent)
	wantSame(t, compared(t, maps.All(saved)), compared(t, maps.All(restored)))
}

// A backup lacks the ids that were assigned after it. A restored cluster must not assign them
// again.
func TestRestoreRaisesEverySequence(t *testing.T) {
	t.Parallel()
	path := writeBackup(t, goldenState(t))
	restored := maps.Collect(restoreMember(t, path).Node().Snapshot().Pairs)
	for key, value := range recordsIn(t, path) {
		if !isSequence(key) {
			continue
		}
		before, after := binary.BigEndian.Uint64(value), binary.BigEndian.Uint64(restored[key])
		if after < before+1<<24 {
			t.Errorf("%s was %d, and is %d", key, before, after)
		}
	}
}

// Backups of earlier versions can be verified and restored.
func TestEarlierBackupsAreRestored(t *testing.T) {
	for _, folder := range goldenFolders(t) {
		t.Run(filepath.Base(folder), func(t *testing.T) {
			t.Parallel()
			path := filepath.Join(folder, "snapshot.bin")
			file, err := backup.OpenFile(t.Context(), path)
			if err != nil {
				t.Fatal(err)
			}
			defer func() { _ = file.Close() }() // it was only read
			if info, err := backup.Verify(file); err != nil || info.ClusterID == 0 || info.Revision == 0 {
				t.Errorf("verified %+v, %v", info, err)
			}
			saved := compared(t, maps.All(recordsIn(t, path)))
			restored := compared(t, restoreMember(t, path).Node().Snapshot().Pairs)
			for key, value := range saved.records {
				// The first start completes the settings.
				if restored.records[key] != value && key != config.Key {
					t.Errorf("%q was %x, and is %x", key, value, restored.records[key])
				}
			}
		})
	}
}

// A member without its folder for backups works as any other.
func TestMissingBackupFolderHurtsNoMember(t *testing.T) {
	t.Parallel()
	cfg := testConfig(t)
	cfg.Backups.To = filepath.Join(t.TempDir(), "missing")
	member := startReal(t, cfg)
	eventually(t, "the failure is counted", func() bool {
		_, metrics := member.get(t, "/metrics")
		return strings.Contains(metrics, "\nmetasrv_backup_failures_total 1\n")
	})
	ctx, cancel := context.WithTimeout(t.Context(), waitLimit)
	defer cancel()
	if _, err := member.store().Put(ctx, &metasrvpb.PutRequest{Key: []byte("k")}); err != nil {
		t.Error(err)
	}
	if _, err := os.Stat(cfg.Backups.To); err == nil {
		t.Error("the member has created the folder, although a volume may belong there")
	}
}

// Rule 14: the first restored cluster gives out numbers, and is lost too. The same backup is
// restored again.
func TestSecondRestoreRaisesEverySequence(t *testing.T) {
	t.Parallel()
	path := writeBackup(t, goldenState(t))
	first := restoreMember(t, path)
	addOpenWork(t, first.Node())
	used := first.Node().Snapshot()
	// A sequence of four table ids a second must have risen.
	time.Sleep(time.Second / time.Duration(state.TableIDRate))
	second := restoreMember(t, path).Node().Snapshot()
	if second.Meta.Revision <= used.Meta.Revision {
		t.Errorf("revision %d after %d", second.Meta.Revision, used.Meta.Revision)
	}
	next := maps.Collect(second.Pairs)
	for key, value := range used.Pairs {
		if isSequence(key) && binary.BigEndian.Uint64(next[key]) <= binary.BigEndian.Uint64(value) {
			t.Errorf("%s was %x, and is %x", key, value, next[key])
		}
	}
}

// isSequence reports whether the record under a key gives out ids.
func isSequence(key string) bool {
	return (strings.HasPrefix(key, "seq/") || strings.HasPrefix(key, "sys/seq/")) && !slices.Contains(counts, key)
}
