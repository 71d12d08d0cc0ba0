package server

import (
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/metasrv/metasrv/raftfsm"
)

// listenOn listens on a free port until the test ends, and returns the address.
func listenOn(t *testing.T) string {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = l.Close() })
	return l.Addr().String()
}

// A refused first start leaves the folder as it was. So the folder is free for any other member.
func TestRefusedFirstStartLeavesTheFolder(t *testing.T) {
	taken := listenOn(t)
	for flag, change := range map[string]func(*Config){
		"initial-cluster-state": func(c *Config) { c.InitialClusterState = "" },
		"initial-cluster":       func(c *Config) { c.InitialCluster = []raftfsm.Server{{ID: "other", RaftAddr: "h:1"}} },
		"raft-addr":             func(c *Config) { c.RaftAddr = taken },
	} {
		t.Run(flag, func(t *testing.T) {
			cfg := testConfig(t)
			change(&cfg)
			empty := cfg.DataDir
			for _, dir := range []string{empty, filepath.Join(empty, "missing")} {
				cfg.DataDir = dir
				if err := mustRefuse(t, cfg); err.Flag != flag {
					t.Errorf("got %v, want an error of --%s", err, flag)
				}
				if entries, err := os.ReadDir(empty); err != nil || len(entries) > 0 {
					t.Errorf("the refused start has left %v: %v", entries, err)
				}
			}
		})
	}
}

// Some folders have a lock file, but no data. Such a folder belongs to no member.
func TestLockFileAloneClaimsNothing(t *testing.T) {
	cfg := testConfig(t)
	if err := os.WriteFile(filepath.Join(cfg.DataDir, lockFileName), []byte("member other\npid 1\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	s, err := Start(cfg)
	if err != nil {
		t.Fatal(err)
	}
	if err := s.Close(); err != nil {
		t.Error(err)
	}
}

// A restored folder belongs to the member for which it was restored, also before its first start.
// Another member would wait in it for ever, and then own it.
func TestRestoredFolderBelongsToItsMember(t *testing.T) {
	t.Parallel()
	cfg := testConfig(t)
	cfg.NodeID, cfg.RaftAddr = "r1", freeAddr(t)
	if err := restoreAlone(&cfg, filepath.Join("..", "raftfsm", "testdata", "golden", "v3", "snapshot.bin")); err != nil {
		t.Fatal(err)
	}
	other := cfg
	other.NodeID = "m1"
	if err := mustRefuse(t, other); err.Flag != "data-dir" || !strings.Contains(err.Error(), "is the folder of member r1") {
		t.Errorf("member m1 is refused with %v", err)
	}
	startReal(t, cfg)
}

// A command for a stopped member must not claim a folder without data.
func TestSetAddressesLeavesAFolderWithoutData(t *testing.T) {
	cfg := testConfig(t)
	if _, err := SetAddresses(&cfg, "m1=h:1"); err == nil || !strings.Contains(err.Error(), "has no log of a member") {
		t.Errorf("a folder without data: %v", err)
	}
	if entries, err := os.ReadDir(cfg.DataDir); err != nil || len(entries) > 0 {
		t.Errorf("the refused command has left %v: %v", entries, err)
	}
}
