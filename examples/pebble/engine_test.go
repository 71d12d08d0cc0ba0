package main

import (
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/metasrv/metasrv/client/datanode"
	"github.com/metasrv/metasrv/client/datanode/replicated"
)

// store is an engine in a temporary folder.
type store struct {
	*engine
	t   *testing.T
	dir string
}

func newStore(t *testing.T) *store {
	s := &store{t: t, dir: t.TempDir()}
	must(t, s.open())
	t.Cleanup(s.close)
	return s
}

func (s *store) open() (err error) {
	s.engine, err = openEngine(s.dir)
	return err
}

func (s *store) close() {
	if s.engine != nil {
		must(s.t, s.Close())
		s.engine = nil
	}
}

func (s *store) machine(name string) replicated.DiskMachine {
	m, err := s.Open(replicated.MachineInfo{Name: name, Dir: s.t.TempDir()})
	must(s.t, err)
	_, _ = m.Applied() // the tests of damage read again
	return m
}

// write is apply with a sync.
func (s *store) write(m replicated.DiskMachine, keys, size int) {
	s.apply(m, keys, size)
	must(s.t, s.Sync())
}

// apply gives some keys random values of a size. The size 0 deletes them.
func (s *store) apply(m replicated.DiskMachine, keys, size int) {
	for i := range keys {
		value := make([]byte, size)
		rand.Read(value[min(1, size):])
		must(s.t, m.Apply(replicated.Batch{Position: datanode.Position{Epoch: 1, Seq: 1}, Writes: []replicated.Write{{Key: fmt.Sprint(i), Value: value}}}))
	}
}

func (s *store) files(pattern string) []string {
	paths, err := filepath.Glob(filepath.Join(s.dir, pattern))
	must(s.t, err)
	return paths
}

func (s *store) wantAtMost(m replicated.DiskMachine, bytes int64) {
	s.t.Helper()
	size := int64(0)
	for _, path := range s.files("*.sst") {
		info, err := os.Stat(path)
		must(s.t, err)
		size += info.Size()
	}
	if size > bytes || int64(m.Size()) > bytes {
		s.t.Errorf("the files have %d bytes, and the machine reports %d, want at most %d", size, m.Size(), bytes)
	}
}

func countRows(m replicated.DiskMachine) (rows int, err error) {
	snapshot, err := m.Snapshot()
	if err != nil {
		return 0, err
	}
	defer snapshot.Close()
	err = snapshot.Scan("", "", func(string, []byte) bool {
		rows++
		return true
	})
	return rows, err
}

func TestGarbageGivesItsSpaceBack(t *testing.T) {
	for name, c := range map[string]struct {
		keys, size, nextSize int
		restarts             bool
	}{
		"large values":    {keys: 4, size: 1 << 20},
		"small values":    {keys: 10000, size: 100},
		"overwrites":      {keys: 4, size: 1 << 20, nextSize: 10},
		"after a restart": {keys: 4, size: 1 << 20, restarts: true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := newStore(t)
				m := s.machine("a")
				s.write(m, c.keys, c.size)
				s.write(m, c.keys, c.nextSize)
				if c.restarts {
					s.close()
					must(t, s.open())
					m = s.machine("a")
				}
				time.Sleep(maxDelay + 2*time.Second)
				s.wantAtMost(m, 10<<10)
			})
		})
	}
}

// Small machines share their files, so a compaction of one rewrites the rows of many.
func TestSmallMachinesAreCompactedTogether(t *testing.T) {
	const machines, keys, valueSize = 300, 20, 1000
	overwrite := func(s *store, name string, keys int) { s.apply(s.machine(name), keys, valueSize) }
	for name, c := range map[string]struct {
		change func(s *store, name string)
		// rewrites is how often compactions may write all rows, and left is the share that remains.
		rewrites, left float64
	}{
		"few overwrites":  {func(s *store, name string) { overwrite(s, name, 2) }, 0, 1.2},
		"many overwrites": {func(s *store, name string) { overwrite(s, name, keys) }, 3, 1.2},
		"drops":           {func(s *store, name string) { must(s.t, s.Drop(name)) }, 1, 0.01},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := newStore(t)
				forEach := func(use func(*store, string)) {
					for i := range machines {
						use(s, fmt.Sprintf("%03d", i))
					}
					must(t, s.Sync())
				}
				forEach(func(s *store, name string) { overwrite(s, name, keys) })
				time.Sleep(time.Second)
				forEach(c.change)
				time.Sleep(2 * maxDelay)
				const rowBytes = machines * keys * valueSize
				if written := s.db.Metrics().Total().TableBytesCompacted; float64(written) > c.rewrites*rowBytes {
					t.Errorf("compactions have written %d bytes for %d bytes of rows", written, rowBytes)
				}
				s.wantAtMost(s.machine("000"), int64(c.left*rowBytes))
			})
		})
	}
}

// The keys rise, so that no two files of level 0 overlap.
func TestLevelZeroStaysSmallOnASmallDisk(t *testing.T) {
	const diskBytes = 200 << 20
	diskUsage = func(string) (vfs.DiskUsage, error) { return vfs.DiskUsage{TotalBytes: diskBytes}, nil }
	defer func() { diskUsage = vfs.Default.GetDiskUsage }()
	synctest.Test(t, func(t *testing.T) {
		s := newStore(t)
		for i := range 8 {
			s.write(s.machine(fmt.Sprint(i)), 40, 100<<10)
		}
		synctest.Wait()
		if size := s.db.Metrics().Levels[0].TablesSize; size > diskBytes/20 {
			t.Errorf("level 0 has %d bytes", size)
		}
	})
}

// The dropped machine has a file of its own, and shares another one.
func TestDropGivesTheSpaceBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newStore(t)
		kept := s.machine("a")
		s.write(kept, 1, 10)
		s.write(s.machine("b"), 20, 512<<10)
		s.write(kept, 2, 10)
		must(t, s.db.Compact(t.Context(), []byte("a"), []byte("c"), false))
		must(t, errors.Join(s.Drop("b"), s.Sync()))
		time.Sleep(2 * time.Second)
		s.wantAtMost(kept, 10<<10)
		if rows, err := countRows(kept); rows != 2 {
			t.Errorf("the other machine has %d rows (%v)", rows, err)
		}
	})
}

func TestDropDoesNotWaitForSnapshots(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newStore(t)
		dropped := s.machine("b")
		value := make([]byte, 1<<20)
		rand.Read(value)
		must(t, dropped.Load([]replicated.Row{{Key: "k", Value: value}}))
		snapshot, err := s.machine("a").Snapshot()
		must(t, err)
		defer snapshot.Close()
		must(t, errors.Join(s.Drop("b"), s.Sync()))
		time.Sleep(2 * time.Second)
		s.wantAtMost(dropped, 10<<10)
	})
}

func TestScanGoesOnWithANewIterator(t *testing.T) {
	s := newStore(t)
	m := s.machine("a")
	s.write(m, 10, 1<<20)
	if rows, err := countRows(m); rows != 10 {
		t.Errorf("got %d rows (%v)", rows, err)
	}
	snapshot, err := m.Snapshot()
	must(t, err)
	defer snapshot.Close()
	var keys string
	must(t, snapshot.Scan("3", "5\x00", func(key string, _ []byte) bool {
		keys += key
		return true
	}))
	if keys != "345" {
		t.Errorf("got the keys %s", keys)
	}
}

// overwrite returns a damage of 64 bytes, at some thousandths of the way through a file.
func overwrite(thousandths int) func(string) error {
	return func(path string) error {
		data, err := os.ReadFile(path)
		if err != nil {
			return err
		}
		at := (len(data) - 64) * thousandths / 1000
		for i := range 64 {
			data[at+i] ^= 0x5a
		}
		return os.WriteFile(path, data, 0o600)
	}
}

// Each damage is reported, costs no other file, and leaves a machine in another file readable if
// the engine opens.
func TestDamageIsReported(t *testing.T) {
	for name, c := range map[string]struct {
		pattern string
		damage  func(path string) error
		opens   bool
	}{
		"data block":       {"*.sst", overwrite(500), true},
		"footer":           {"*.sst", overwrite(1000), true},
		"missing file":     {"*.sst", os.Remove, true},
		"truncated file":   {"*.sst", func(path string) error { return os.Truncate(path, 1000) }, true},
		"manifest":         {"MANIFEST-*", overwrite(300), false},
		"empty manifest":   {"MANIFEST-*", func(path string) error { return os.Truncate(path, 0) }, false},
		"missing manifest": {"MANIFEST-*", os.Remove, false},
		"missing marker":   {"marker.manifest.*", os.Remove, false},
	} {
		t.Run(name, func(t *testing.T) {
			s := newStore(t)
			s.write(s.machine("a"), 100, 1000)
			s.write(s.machine("b"), 100, 1000)
			s.write(s.machine("c"), 100, 1000)
			s.close()
			must(t, c.damage(s.files(c.pattern)[0]))
			before := len(s.files("*.sst"))
			err := s.open()
			if c.opens {
				must(t, err)
				if rows, err := countRows(s.machine("b")); rows != 100 {
					t.Errorf("the intact machine has %d rows (%v)", rows, err)
				}
				_, _ = countRows(s.machine("a"))
				if s.Damage() == nil {
					t.Error("the engine reports no damage")
				}
			} else if !errors.Is(err, replicated.ErrEngineDamaged) {
				t.Errorf("the engine opens with %v", err)
			}
			s.close()
			if after := len(s.files("*.sst")); after != before {
				t.Errorf("%d of %d files are left", after, before)
			}
		})
	}
}

func TestFormatOfALaterPebbleIsNoDamage(t *testing.T) {
	s := newStore(t)
	s.write(s.machine("a"), 100, 1000)
	s.close()
	marker := s.files("marker.format-version.*")[0]
	must(t, os.Rename(marker, strings.TrimSuffix(marker, filepath.Ext(marker))+".999"))
	if err := s.open(); err == nil || errors.Is(err, replicated.ErrEngineDamaged) {
		t.Errorf("the engine opens with %v", err)
	}
}

func TestBadEndOfTheManifestCostsNoFile(t *testing.T) {
	s := newStore(t)
	for _, name := range []string{"a", "b", "c"} {
		s.write(s.machine(name), 1, 1000)
	}
	s.close()
	must(t, overwrite(1000)(s.files("MANIFEST-*")[0]))
	must(t, s.open())
	must(t, s.Damage())
	if listed, archived := s.files("*.sst"), s.files("archive/*.sst"); len(archived) == 0 || len(listed)+len(archived) != 3 {
		t.Errorf("the folder has %q and %q", listed, archived)
	}
}
