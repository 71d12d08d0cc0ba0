package main

import (
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/metasrv/metasrv/internal/devtools/suite"
)

// An exited datanode is restarted, with retries. A datanode that an operator has removed is not
// restarted.
func TestEndedDatanodesAreStartedAgain(t *testing.T) {
	suite.E2E(t)
	f, log := &fakeMetasrv{dir: t.TempDir()}, slog.New(slog.DiscardHandler)
	nodes := resumed(t, f, 1, 2)
	bin := nodes.cluster.Bin.TSDB
	nodes.cluster.Kill()
	f.removed = []uint64{2}

	if err := os.Rename(bin, bin+"-away"); err != nil {
		t.Fatal(err)
	}
	nodes.restartExitedDatanodes(t.Context(), log)
	if err := nodes.cluster.CheckRunning(); err == nil || !strings.Contains(err.Error(), "datanode-1 ended") {
		t.Errorf("a datanode without its program: %v", err)
	}
	if err := os.Rename(bin+"-away", bin); err != nil {
		t.Fatal(err)
	}
	nodes.restartExitedDatanodes(t.Context(), log)
	if err := nodes.cluster.CheckRunning(); err != nil || !slices.Equal(nodes.ids(), []uint64{1}) {
		t.Errorf("datanodes %v are left, want 1: %v", nodes.ids(), err)
	}
}

// A datanode that can't run any more doesn't keep the others from running when the platform starts.
// It is started again until it runs.
func TestBrokenDatanodeDoesNotStopTheOthers(t *testing.T) {
	suite.E2E(t)
	f, log := &fakeMetasrv{dir: t.TempDir()}, slog.New(slog.DiscardHandler)
	resumed(t, f, 1, 2).cluster.Kill()
	broken := filepath.Join(f.dir, "broken")
	if err := os.WriteFile(broken, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	nodes := newFleet(t, f)
	script := "#!/bin/sh\n[ \"$3\" = 2 ] && [ -e " + broken + " ] && exit 1\nexec sleep 600\n"
	if err := os.WriteFile(nodes.cluster.Bin.TSDB, []byte(script), 0o700); err != nil {
		t.Fatal(err)
	}
	if err := nodes.startAll(t.Context(), 2, log); err != nil {
		t.Fatal(err)
	}
	eventually(t, "datanode 2 ends", func() bool { return nodes.exitErrors()[2] != nil })
	if all := nodes.exitErrors(); len(all) != 1 {
		t.Errorf("these datanodes have ended: %v", all)
	}
	if err := os.Remove(broken); err != nil {
		t.Fatal(err)
	}
	nodes.restartExitedDatanodes(t.Context(), log)
	if err := nodes.cluster.CheckRunning(); err != nil || !slices.Equal(nodes.ids(), []uint64{1, 2}) {
		t.Errorf("datanodes %v are left, want 1 and 2: %v", nodes.ids(), err)
	}
}
