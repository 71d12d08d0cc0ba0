package backupcmd

import (
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/metasrv/metasrv/cmd/metactl/internal/failure"
)

// backupFolder returns a folder with two backups and another file.
func backupFolder(t *testing.T) (dir string, files []string) {
	t.Helper()
	dir = t.TempDir()
	whole, err := os.ReadFile(filepath.Join("..", "..", "..", "..", "raftfsm", "testdata", "golden", "v3", "snapshot.bin"))
	if err != nil {
		t.Fatal(err)
	}
	files = []string{"metasrv-77-20261220T092500Z-r40.snap", "metasrv-77-20261221T092500Z-r57.snap"}
	for name, content := range map[string][]byte{files[0]: whole, files[1]: whole, "notes.txt": []byte("kept for a week")} {
		if err := os.WriteFile(filepath.Join(dir, name), content, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return dir, files
}

// A folder with only the files of "snapshot save" must not look as if it had nothing to restore.
func TestBackupListMentionsSavedSnapshots(t *testing.T) {
	dir, files := backupFolder(t)
	saved := filepath.Join(dir, "before upgrade")
	if err := errors.Join(os.Rename(filepath.Join(dir, files[0]), saved), os.Rename(filepath.Join(dir, files[1]), saved+".part")); err != nil {
		t.Fatal(err)
	}
	out, _, code := metactl.Run(t, "backup", "list", dir)
	if code != 0 || !strings.Contains(out, "no scheduled backups") || !strings.Contains(out, "1 snapshot") || !strings.Contains(out, saved+"\n") {
		t.Errorf("exit code %d:\n%s", code, out)
	}
	out, _, _ = metactl.Run(t, "backup", "list", dir, "-o", "json")
	var list struct{ Snapshots []string }
	if err := json.Unmarshal([]byte(out), &list); err != nil || !slices.Equal(list.Snapshots, []string{saved}) {
		t.Errorf("%v:\n%s", err, out)
	}
}

func TestBackupList(t *testing.T) {
	dir, files := backupFolder(t)
	out, says, code := metactl.Run(t, "backup", "list", dir)
	rows := strings.Split(strings.TrimSpace(out), "\n")
	if code != 0 || len(rows) != 3 || !strings.HasPrefix(rows[1], "2026-12-20 09:25:00Z  77       40 ") || !strings.HasSuffix(rows[2], files[1]) {
		t.Errorf("exit code %d:\n%s%s", code, out, says)
	}
	out, _, code = metactl.Run(t, "backup", "list", dir, "-o", "json")
	var list struct{ Backups []savedBackup }
	if err := json.Unmarshal([]byte(out), &list); err != nil || code != 0 || len(list.Backups) != 2 || list.Backups[1].Revision != 57 {
		t.Errorf("exit code %d, %v:\n%s", code, err, out)
	}
	if out, _, code := metactl.Run(t, "backup", "list", t.TempDir()); code != 0 || !strings.Contains(out, "there are no backups") {
		t.Errorf("an empty folder: exit code %d:\n%s", code, out)
	}
	if _, says, code := metactl.Run(t, "backup", "list", filepath.Join(dir, "missing")); code != failure.ExitFailed || !strings.Contains(says, "no such file") {
		t.Errorf("a missing folder: exit code %d:\n%s", code, says)
	}
}

func TestBackupVerify(t *testing.T) {
	dir, files := backupFolder(t)
	path := filepath.Join(dir, files[1])
	if out, says, code := metactl.Run(t, "backup", "verify", path); code != 0 || !strings.HasPrefix(out, path+" is complete: ") {
		t.Errorf("exit code %d:\n%s%s", code, out, says)
	}
	out, _, code := metactl.Run(t, "backup", "verify", path, "-o", "json")
	var b verifiedBackup
	if err := json.Unmarshal([]byte(out), &b); err != nil || code != 0 || b.File != path || b.Keys == 0 || len(b.Hash) != 16 {
		t.Errorf("exit code %d, %v:\n%s", code, err, out)
	}
	if out, says, code := metactl.Run(t, "backup", "verify", dir); code != 0 || strings.Count(out, " is complete: ") != 2 {
		t.Errorf("a folder: exit code %d:\n%s%s", code, out, says)
	}
	if err := os.Truncate(path, b.Bytes-1); err != nil {
		t.Fatal(err)
	}
	if _, says, code := metactl.Run(t, "backup", "verify", path); code != failure.ExitFailed || !strings.Contains(says, "snapshot is damaged") {
		t.Errorf("a damaged backup: exit code %d:\n%s", code, says)
	}
	out, says, code := metactl.Run(t, "backup", "verify", dir, "-o", "json")
	var all struct{ Backups []verifiedBackup }
	if err := json.Unmarshal([]byte(out), &all); err != nil || code != failure.ExitFailed || len(all.Backups) != 1 ||
		all.Backups[0].File != filepath.Join(dir, files[0]) ||
		!strings.Contains(says, files[1]+": snapshot is damaged") {
		t.Errorf("a folder with a damaged backup: exit code %d, %v:\n%s%s", code, err, out, says)
	}
	if _, says, code := metactl.Run(t, "backup", "verify", t.TempDir()); code != failure.ExitFailed || !strings.Contains(says, "there are no backups") {
		t.Errorf("an empty folder: exit code %d:\n%s", code, says)
	}
}

// "metactl snapshot inspect" says what the records of each kind are.
func TestEveryKindOfRecordHasAName(t *testing.T) {
	states, err := filepath.Glob(filepath.Join("..", "..", "..", "..", "raftfsm", "testdata", "golden", "*", "state.txt"))
	if err != nil || len(states) == 0 {
		t.Fatalf("no golden states: %v", err)
	}
	for _, path := range states {
		text, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		for line := range strings.Lines(string(text)) {
			key, isRecord := strings.CutPrefix(line, `"`)
			if kind := prefixStatsFor(map[string]*prefixStats{}, []byte(key)); isRecord && kind.Name == "" {
				t.Errorf("prefixes has no name for %s", kind.Prefix)
			}
		}
	}
}

func TestBackupRestoreForwardsRehearsal(t *testing.T) {
	dir, _ := backupFolder(t)
	programs := t.TempDir()
	if err := os.WriteFile(filepath.Join(programs, "metasrv"), []byte("#!/bin/sh\necho \"$@\"\n"), 0o700); err != nil {
		t.Fatal(err)
	}
	t.Setenv("PATH", programs)
	out, failure, _ := metactl.Run(t, "backup", "restore", dir, "--rehearsal", "--member-id", "r1")
	if !strings.HasSuffix(out, ".snap --rehearsal --member-id r1\n") {
		t.Errorf("metasrv got the arguments %q: %s", out, failure)
	}
}
