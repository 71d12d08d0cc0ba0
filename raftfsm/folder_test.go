package raftfsm

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/metasrv/metasrv/raftfsm/internal/checkpoint"
	"github.com/metasrv/metasrv/raftfsm/internal/disktest"
	"github.com/metasrv/metasrv/raftfsm/logstore"
)

// If something else has the name of one of the member's files, the error names it and says what to
// do. That holds for each log format.
func TestOtherThingsUnderTheNamesOfFilesAreRefused(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for _, name := range dataDirFileNames {
			for _, kind := range []logstore.Kind{logstore.Bolt, logstore.WAL} {
				c := newCluster(t, 0)
				c.servers, c.initialMembers = []Server{{ID: "a", RaftAddr: "a:3003"}}, 1
				path := filepath.Join(c.folder(0), name)
				says := path + " is a folder, but must be a file"
				if err := os.MkdirAll(path, 0o700); err != nil {
					t.Fatal(err)
				}
				if name == logstore.WALName {
					says = path + " is a file, but must be a folder"
					if err := os.Remove(path); err != nil {
						t.Fatal(err)
					}
					if err := os.WriteFile(path, nil, 0o600); err != nil {
						t.Fatal(err)
					}
				}
				cfg := c.config(0)
				cfg.LogStore = kind
				n, err := Open(cfg)
				if err == nil {
					_ = n.Close(context.Background())
				}
				if err == nil || !strings.Contains(err.Error(), says) || !strings.Contains(err.Error(), "Remove what was put or mounted there") {
					t.Errorf("%s, log of %s: %v", name, kind, err)
				}
			}
		}
	})
}

// A start removes the unfinished files of an earlier process. Otherwise they would take space
// forever, and may even fill the disk.
func TestLeftoversAreRemovedAtAStart(t *testing.T) {
	for kind, setUp := range map[logstore.Kind]func(*cluster){logstore.Bolt: func(*cluster) {}, logstore.WAL: withWAL} {
		t.Run(string(kind), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newCluster(t, 1, setUp)
				_, leader := c.leader()
				mustPut(t, leader, "k")
				received := filepath.Join(c.folder(0), checkpoint.InstallFileName)
				leave := func() {
					t.Helper()
					part := filepath.Join(c.folder(0), recoveryTempFolder)
					if err := errors.Join(os.MkdirAll(part, 0o700), os.WriteFile(filepath.Join(part, checkpoint.FileName), []byte("part"), 0o600),
						os.WriteFile(received, []byte("part"), 0o600)); err != nil {
						t.Fatal(err)
					}
				}
				leave()
				if _, err := Open(c.config(0)); err == nil || !strings.Contains(err.Error(), "is locked") {
					t.Fatalf("two members run on a folder (error: %v)", err)
				}
				if _, err := os.Stat(received); err != nil {
					t.Errorf("the member that runs has lost what it receives: %v", err)
				}
				c.stop(0)
				full := filepath.Join(disktest.MountSmallDisk(t, 128<<20), "member")
				if err := os.CopyFS(full, os.DirFS(c.folder(0))); err != nil {
					t.Fatal(err)
				}
				for _, folder := range []string{c.folder(0), full} {
					if folder == full {
						disktest.FillDisk(t, filepath.Dir(full), 0)
					}
					c.configure = func(_ int, cfg *Config) { cfg.DataDir, cfg.LogStore = folder, kind }
					n := c.start(0)
					eventually(t, "the state is there", func() bool { return get(n.View(), "k") == "v" })
					for _, name := range []string{checkpoint.InstallFileName, recoveryTempFolder} {
						if _, err := os.Stat(filepath.Join(folder, name)); !errors.Is(err, os.ErrNotExist) {
							t.Errorf("%s is still in %s: %v", name, folder, err)
						}
					}
					c.stop(0)
				}
			})
		})
	}
}
