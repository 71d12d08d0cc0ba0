package raftfsm

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/metasrv/metasrv/raftfsm/internal/disktest"
	"github.com/metasrv/metasrv/raftfsm/logstore"
)

// crashRecorder records the files of a member before and after each write of its log.
type crashRecorder struct {
	logstore.DB
	t   *testing.T
	dir string

	mu    sync.Mutex
	cuts  []crash
	acked int
}

// crash is one write of one file.
type crash struct {
	file          string
	before, after disktest.File
	other         string
	otherContent  disktest.File
	acked         int
}

func (r *crashRecorder) record(file, other string, write func() error) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	read := func(name string) disktest.File { return disktest.ReadFile(r.t, filepath.Join(r.dir, name)) }
	c := crash{file: file, other: other, before: read(file), otherContent: read(other), acked: r.acked}
	err := write()
	c.after = read(file)
	r.cuts = append(r.cuts, c)
	return err
}

func (r *crashRecorder) StoreLogs(logs []*raft.Log) error {
	return r.record("raft.db", "state.db", func() error { return r.DB.StoreLogs(logs) })
}

func (r *crashRecorder) Set(key, value []byte) error {
	return r.record("raft.db", "state.db", func() error { return r.DB.Set(key, value) })
}

func (r *crashRecorder) DeleteRange(first, last uint64) error {
	return r.record("raft.db", "state.db", func() error { return r.DB.DeleteRange(first, last) })
}

func (r *crashRecorder) acknowledged(n int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.acked = n
}

// crashKeys is the number of keys that the test writes in turn.
const crashKeys = 20

func stateAfter(puts int) map[string]string {
	want := map[string]string{}
	for i := max(1, puts-crashKeys+1); i <= puts; i++ {
		want[key(i%crashKeys)] = fmt.Sprint(i)
	}
	return want
}

// After a power cut at any moment, the files open at a consistent index and have every acknowledged
// write. Any part of the data that was not synced may be lost, and sectors may be torn. The state
// must be exactly the state after one of the writes in progress.
func TestPowerCutAtAnyMoment(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		random := disktest.NewRand(t)
		recorder := &crashRecorder{t: t}
		c := newCluster(t, 1, func(c *cluster) {
			c.timing.Flush = time.Hour // only when the test asks
			c.log = logstore.Retention{Trailing: 5, Threshold: 1 << 40, Interval: time.Hour}
			recorder.dir = filepath.Join(c.dir, "a")
			c.configure = func(_ int, cfg *Config) {
				cfg.wrapLog = func(db logstore.DB) logstore.DB {
					recorder.DB = db
					return recorder
				}
			}
		})
		writeToCrash(t, c, random, recorder.acknowledged, func(flush func() error) error {
			return recorder.record("state.db", "raft.db", flush)
		})
		for i, crash := range recorder.cuts {
			for range disktest.RoundCount(1) {
				crash.check(t, i, random)
			}
		}
		t.Logf("%d writes were cut", len(recorder.cuts))
	})
}

// writeToCrash makes the only member of a cluster write, flush and shorten its log. Then it stops
// the member.
func writeToCrash(t *testing.T, c *cluster, random *rand.Rand, acknowledged func(int), flushing func(flush func() error) error) {
	t.Helper()
	_, n := c.leader()
	puts := 120
	if testing.Short() {
		puts = 2 * crashKeys
	}
	for i := 1; i <= puts; i++ {
		if _, err := put(within(t, time.Minute), n, key(i%crashKeys), fmt.Sprint(i)); err != nil {
			t.Fatal(err)
		}
		acknowledged(i)
		switch random.IntN(10) {
		case 0:
			if err := flushing(n.fsm.Checkpoints.Flush); err != nil {
				t.Fatal(err)
			}
		case 1:
			if err := n.group.raft.Snapshot().Error(); err != nil { // flushes, and shortens the log
				t.Fatal(err)
			}
		}
	}
	c.stop(0)
}

// check creates the files of a power cut in the middle of a write, and opens them.
func (c crash) check(t *testing.T, number int, random *rand.Rand) {
	t.Helper()
	content := disktest.SimulatePowerCut(random, c.before, c.after)
	dir := disktest.MemoryDir(t)
	content.Write(t, filepath.Join(dir, c.file))
	if c.otherContent.Size > 0 {
		c.otherContent.Write(t, filepath.Join(dir, c.other))
	}
	if err := checkCrash(dir, logstore.Bolt, c.acked); err != nil {
		t.Errorf("write %d of %s, %d acknowledged: %v", number, c.file, c.acked, err)
	}
}

// checkCrash opens the files of a power cut. It returns an error if they lack an acknowledged
// write.
func checkCrash(dir string, kind logstore.Kind, acked int) error {
	view, err := reopen(dir, kind)
	if err != nil {
		return err
	}
	got := map[string]string{}
	for i := range crashKeys {
		if value := get(view, key(i)); value != "<absent>" {
			got[key(i)] = value
		}
	}
	// The interrupted write may have been the write of the next command, and may have succeeded.
	if !maps.Equal(got, stateAfter(acked)) && !maps.Equal(got, stateAfter(acked+1)) {
		return fmt.Errorf("the state is %v", got)
	}
	return nil
}

// This test is TestPowerCutAtAnyMoment with a log in segment files, which end every few entries.
func TestPowerCutAtAnyMomentOnWAL(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		type memberCut struct {
			disktest.WALCrashState
			from, to disktest.File // of the checkpoint
			acked    int
		}
		var (
			random         = disktest.NewRand(t)
			mu             sync.Mutex
			cuts           []memberCut
			acked          int
			checkpointPath string
			disk           *disktest.WALDisk
		)
		c := newCluster(t, 1, func(c *cluster) {
			c.timing.Flush = time.Hour // only when the test asks
			c.log = logstore.Retention{Trailing: 5, Threshold: 1 << 40, Interval: time.Hour}
			folder := filepath.Join(c.dir, "a")
			checkpointPath = filepath.Join(folder, "state.db")
			disk = disktest.NewWALDisk(t, logstore.Path(folder, logstore.WAL), func(cut disktest.WALCrashState) {
				mu.Lock()
				defer mu.Unlock()
				now := disktest.ReadFile(t, checkpointPath)
				cuts = append(cuts, memberCut{cut, now, now, acked})
			})
			c.configure = func(_ int, cfg *Config) {
				cfg.LogStore, cfg.wal = logstore.WAL, logstore.WALOptions{SegmentBytes: shortSegment, AroundMeta: disk.WrapMetaWrite, Files: disk.WrapVFS}
			}
		})
		writeToCrash(t, c, random, func(n int) {
			mu.Lock()
			defer mu.Unlock()
			acked = n
		}, func(flush func() error) error {
			cut := memberCut{WALCrashState: disk.CaptureCrashState("flush"), from: disktest.ReadFile(t, checkpointPath), acked: acked}
			err := flush()
			cut.to = disktest.ReadFile(t, checkpointPath)
			mu.Lock()
			defer mu.Unlock()
			cuts = append(cuts, cut)
			return err
		})
		for i, cut := range cuts {
			for range disktest.RoundCount(1) {
				dir := disktest.MemoryDir(t)
				cut.Write(t, logstore.Path(dir, logstore.WAL), random)
				if cut.to.Size > 0 {
					content := cut.from
					if cut.Call == "flush" {
						content = disktest.SimulatePowerCut(random, cut.from, cut.to)
					}
					content.Write(t, filepath.Join(dir, "state.db"))
				}
				if err := checkCrash(dir, logstore.WAL, cut.acked); err != nil {
					t.Errorf("call %d, %s, %d acknowledged: %v", i, cut.Call, cut.acked, err)
				}
				_ = os.RemoveAll(dir)
			}
		}
		t.Logf("%d calls were cut", len(cuts))
	})
}
