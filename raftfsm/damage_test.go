package raftfsm

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/metasrv/metasrv/internal/devtools/suite"
	"github.com/metasrv/metasrv/kv"
	"github.com/metasrv/metasrv/raftfsm/disk"
	"github.com/metasrv/metasrv/raftfsm/internal/disktest"
	"github.com/metasrv/metasrv/raftfsm/logstore"
	"github.com/metasrv/metasrv/raftfsm/machine"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// stoppedMember returns the folder and the state of a member that has written log and checkpoint.
// The member stopped without a last flush.
func stoppedMember(t *testing.T, kind logstore.Kind) (*cluster, string, map[string]string) {
	t.Helper()
	c := newCluster(t, 1, func(c *cluster) {
		c.log = logstore.Retention{Trailing: 50, Threshold: 20, Interval: 20 * time.Millisecond}
		c.configure = func(_ int, cfg *Config) { cfg.LogStore, cfg.wal.SegmentBytes = kind, shortSegment }
	})
	_, n := c.leader()
	eventually(t, "the metasrv leader has no duty that changes the state", func() bool { return n.Status().ClusterVersion == machine.EntryVersion })
	for i := range 400 {
		if _, err := put(within(t, time.Minute), n, key(i), strings.Repeat(fmt.Sprint(i), i%40)); err != nil {
			t.Fatal(err)
		}
		if i == 300 {
			eventually(t, "the log is shortened", func() bool {
				first, err := n.storage.store.FirstIndex()
				return err == nil && first > 1 && n.fsm.Checkpoints.Index() > 100
			})
		}
	}
	want := contentOf(n.View())
	n.life.fail(errors.New("ended without a last flush"))
	_ = n.Close(context.Background())
	c.nodes[0] = nil
	return c, c.folder(0), want
}

// reopen reads the log and the checkpoint like a member that starts, and replays the log.
func reopen(dir string, kind logstore.Kind) (_ state.View, err error) {
	cfg := Config{DataDir: dir, LogStore: kind, wal: logstore.WALOptions{SegmentBytes: shortSegment}, CommandVersion: machine.EntryVersion, Appliers: []state.Applier{kv.NewApplier()}, Timing: Timing{Flush: time.Hour, FlushBytes: 1 << 30}}
	st := &storage{cfg: &cfg, log: testLogger(), life: newLifecycle(testLogger())}
	defer st.life.cancel()
	defer func() { err = errors.Join(err, st.close(true)) }()
	if err := st.open(); err != nil {
		return nil, err
	}
	last, err := st.store.LastIndex()
	if err != nil {
		return nil, err
	}
	for i := st.fsm.Applied.Load().Index() + 1; i <= last; i++ {
		var entry raft.Log
		if err := st.store.GetLog(i, &entry); err != nil {
			return nil, err
		}
		if entry.Type == raft.LogCommand {
			st.fsm.Apply(&entry)
		}
	}
	return st.fsm.Applied.Load().View, st.life.err()
}

// If any byte in the files of a member changes, the damage is found or changes nothing. It never
// causes a panic or another state.
func TestDamageIsFoundOrHarmless(t *testing.T) {
	suite.Simulation(t)
	for _, kind := range []logstore.Kind{logstore.Bolt, logstore.WAL} {
		t.Run(string(kind), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { damageIsFoundOrHarmless(t, kind) })
		})
	}
}

// filesOf returns the names of all files with data in the folder of a member.
func filesOf(t *testing.T, folder string) []string {
	t.Helper()
	var names []string
	for _, pattern := range []string{"*.db", "wal/*"} {
		paths, err := filepath.Glob(filepath.Join(folder, pattern))
		if err != nil {
			t.Fatal(err)
		}
		for _, path := range paths {
			name, err := filepath.Rel(folder, path)
			if err != nil {
				t.Fatal(err)
			}
			names = append(names, name)
		}
	}
	return names
}

func damageIsFoundOrHarmless(t *testing.T, kind logstore.Kind) {
	_, folder, want := stoppedMember(t, kind)
	random := disktest.NewRand(t)
	names := filesOf(t, folder)
	t.Logf("files: %v", names)
	files := map[string]disktest.File{}
	for _, name := range names {
		files[name] = disktest.ReadFile(t, filepath.Join(folder, name))
	}
	rounds, found := disktest.RoundCount(400), 0
	dir := disktest.MemoryDir(t)
	for round := range rounds {
		writeOnly(t, dir, files)
		file, how := names[random.IntN(len(names))], "not damaged"
		if round > 0 {
			var changed disktest.File
			changed, how = disktest.CorruptRandomly(files[file], random)
			_ = os.Remove(filepath.Join(dir, file))
			changed.Write(t, filepath.Join(dir, file))
		}
		v, err := reopen(dir, kind)
		switch {
		case err == nil:
			if got := contentOf(v); !maps.Equal(got, want) {
				t.Errorf("%s, %s: another state of %d keys, want %d: %s", file, how, len(got), len(want), difference(got, want))
			}
		case !strings.Contains(err.Error(), disk.ReplaceMemberAdvice):
			t.Errorf("%s, %s: not told what to do: %v", file, how, err)
		case round == 0:
			t.Fatalf("undamaged: %v", err)
		default:
			found++
		}
	}
	t.Logf("%d of %d damages were found, the others changed nothing", found, rounds)
}

// writeOnly creates a folder that contains only the given files.
func writeOnly(t *testing.T, dir string, files map[string]disktest.File) {
	t.Helper()
	if err := errors.Join(os.RemoveAll(dir), os.MkdirAll(logstore.Path(dir, logstore.WAL), 0o700)); err != nil {
		t.Fatal(err)
	}
	for name, content := range files {
		content.Write(t, filepath.Join(dir, name))
	}
}

func difference(got, want map[string]string) string {
	for k, v := range want {
		if g, ok := got[k]; !ok || g != v {
			return fmt.Sprintf("%s is %q, want %q", k, g, v)
		}
	}
	for k, v := range got {
		if _, ok := want[k]; !ok {
			return fmt.Sprintf("%s is %q, want none", k, v)
		}
	}
	return "none"
}
