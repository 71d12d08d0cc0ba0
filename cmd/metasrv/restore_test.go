package main

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/metasrv/metasrv/internal/devtools/membertest"
	"github.com/metasrv/metasrv/raftfsm"
	"github.com/metasrv/metasrv/server"
)

// backUpStoppedMember returns a backup whose only member had a loopback address. A restore probes
// it.
func backUpStoppedMember(t *testing.T) string {
	member := membertest.Start(t, membertest.SocketConfig(t))
	var backup bytes.Buffer
	path := filepath.Join(t.TempDir(), "backup.snap")
	if err := errors.Join(member.Node().Snapshot().Write(&backup), member.Close()); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(path, backup.Bytes(), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

// The commands that restore prints work as they are printed.
func TestAdviceAfterRestore(t *testing.T) {
	backup := backUpStoppedMember(t)
	folder := filepath.Join(t.TempDir(), "m1")
	restore := func(more ...string) (stdout string) {
		t.Helper()
		var out, errs strings.Builder
		args := append([]string{
			"restore", backup, "--member-id", "m1", "--data-dir", folder,
			"--raft-addr", "127.0.0.1:4003", "--advertise-raft-addr", "localhost:4103",
		}, more...)
		if code := run(t.Context(), args, &out, &errs); code != 0 {
			t.Fatalf("exit code %d: %s", code, errs.String())
		}
		return out.String()
	}

	said := restore()
	if want := "--raft-addr 127.0.0.1:4003 --advertise-raft-addr localhost:4103 …"; !strings.Contains(said, want) {
		t.Errorf("the command that starts the member lacks %q:\n%s", want, said)
	}
	if want := "Before you repeat it, empty " + folder + "."; !strings.Contains(said, want) {
		t.Errorf("restore needs an empty folder, but its advice to repeat it lacks %q:\n%s", want, said)
	}
	if err := os.RemoveAll(folder); err != nil {
		t.Fatal(err)
	}
	if said = restore("--longest-lease", "10m"); !strings.Contains(said, "no other leader for 10m30s") {
		t.Errorf("restore with --longest-lease says:\n%s", said)
	}
}

func TestRestoreAsRehearsal(t *testing.T) {
	backup := filepath.Join("..", "..", "raftfsm", "testdata", "golden", "v3", "snapshot.bin")
	folder := filepath.Join(t.TempDir(), "r1")
	var out, errs strings.Builder
	args := []string{"restore", backup, "--rehearsal", "--member-id", "r1", "--data-dir", folder, "--raft-addr", "127.0.0.1:4003"}
	if code := run(t.Context(), args, &out, &errs); code != 0 {
		t.Fatalf("exit code %d: %s", code, errs.String())
	}
	if want := "metactl --endpoints ADDR quarantine end"; !strings.Contains(out.String(), want) {
		t.Errorf("the next steps lack %q:\n%s", want, out.String())
	}
	saved, err := raftfsm.StoppedMember{MemberID: "r1", DataDir: folder, Appliers: server.Appliers()}.Read()
	if err != nil || !saved.Rehearsal {
		t.Errorf("the folder has no rehearsal: %v", err)
	}
}
