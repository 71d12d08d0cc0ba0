package main

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/metasrv/metasrv/examples/tsdb/frontend"
	"github.com/metasrv/metasrv/internal/devtools/membertest"
	"github.com/metasrv/metasrv/internal/devtools/suite"
	"github.com/metasrv/metasrv/internal/proc"
)

// TestNodeIDIsTaken starts second processes with the id of a node: a frontend with the default id,
// and a datanode with a copy of the folder. While the first process sends heartbeats, the second
// one must end and name the flag for the id. After the first process was killed or has stopped, the
// next one must get the id, even if it starts at once.
func TestNodeIDIsTaken(t *testing.T) {
	suite.E2E(t)
	t.Parallel()
	m := membertest.Open(t, memberConfig(t, "m1"))
	cl := connect(t, m.GRPCAddr())
	folder, clone := t.TempDir(), t.TempDir()
	startFrontend := func(name, addr string) *proc.Process {
		return startTSDB(t, name, "frontend", "--metasrv", m.GRPCAddr(), "--mysql-listen", addr, "--http-listen", "127.0.0.1:0")
	}
	startDatanode := func(name, addr, dir string) *proc.Process {
		return startTSDB(t, name, "datanode", "--node-id", "1", "--metasrv", m.GRPCAddr(), "--listen", addr, "--data-dir", dir)
	}
	addrs := freeAddrs(t, 6)
	const frontendID, datanodeID = uint64(frontend.DefaultNodeID), 1

	first, original := startFrontend("first frontend", addrs[0]), startDatanode("original datanode", addrs[1], folder)
	eventually(t, "the nodes are live", func() bool {
		return isLive(t, cl, frontendID, addrs[0]) && isLive(t, cl, datanodeID, addrs[1])
	})
	eventually(t, "the datanode has stored the id of its cluster", func() bool {
		owner, err := os.ReadFile(filepath.Join(folder, "node.json"))
		return err == nil && strings.Contains(string(owner), "cluster_id")
	})
	if err := os.CopyFS(clone, os.DirFS(folder)); err != nil {
		t.Fatal(err)
	}
	second, copied := startFrontend("second frontend", addrs[2]), startDatanode("copied datanode", addrs[3], clone)
	const refusal = "another process runs as node %d, at %s. Start this process with a node id of its own"
	expectExit(t, second, fmt.Sprintf(refusal, frontendID, addrs[0]))
	expectExit(t, copied, fmt.Sprintf(refusal, datanodeID, addrs[1]))
	for _, p := range []*proc.Process{first, original} {
		if err := p.CheckRunning(); err != nil {
			t.Errorf("the first process did not go on: %v", err)
		}
	}

	original.Kill()
	startDatanode("next datanode", addrs[4], folder)
	first.Pause() // its connection to metasrv stays open
	startFrontend("next frontend", addrs[5])
	eventually(t, "the next processes have the ids", func() bool {
		return isLive(t, cl, frontendID, addrs[5]) && isLive(t, cl, datanodeID, addrs[4])
	})
	first.Resume()
	expectExit(t, first, "another process has registered")
}
