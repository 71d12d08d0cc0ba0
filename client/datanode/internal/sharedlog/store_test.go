package sharedlog

import (
	"bytes"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sync/errgroup"
	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client/datanode"
	"github.com/metasrv/metasrv/client/datanode/internal/dirsize"
	"github.com/metasrv/metasrv/internal/devtools/seed"
	datanodepb "github.com/metasrv/metasrv/proto/metasrv/datanode/v1"
)

// modelLog has all entries that a log should have had. It needs those after released.
type modelLog struct {
	entries  []*datanodepb.Entry
	released int
}

func (m *modelLog) at(seq int) datanode.Position {
	if seq == 0 {
		return datanode.Position{}
	}
	return datanode.Position{Epoch: m.entries[seq-1].GetEpoch(), Seq: uint64(seq)}
}

type fixture struct {
	*Store
	t     *testing.T
	model map[ID]*modelLog
	epoch uint64
}

func idOf(i int) ID { return ID{1, metasrv.ReplicaID(i)} }

func newFixture(t *testing.T, logs int) *fixture {
	f := &fixture{t: t, model: map[ID]*modelLog{}, epoch: 1}
	f.open(filepath.Join(t.TempDir(), "log"))
	t.Cleanup(func() { f.closeFiles() })
	for i := range logs {
		f.create(idOf(i))
	}
	return f
}

func (f *fixture) must(err error) {
	f.t.Helper()
	if err != nil {
		f.t.Fatal(err)
	}
}

func (f *fixture) open(dir string) {
	var err error
	f.Store, err = Open(Config{Dir: dir, SegmentBytes: 400, Logger: slog.New(slog.DiscardHandler), OnSync: func(int, time.Duration) error { return nil }})
	f.must(err)
	for id := range f.model {
		f.Get(id).SetClaimed(true)
	}
}

// crash opens the files again, without a new manifest.
func (f *fixture) crash() {
	f.closeFiles()
	f.open(f.cfg.Dir)
}

func (f *fixture) create(id ID) {
	l, err := f.Create(id, datanode.Position{})
	f.must(err)
	l.SetClaimed(true)
	f.model[id] = &modelLog{}
	f.epoch++
}

// append replaces the last entries of a log by count new ones.
func (f *fixture) append(id ID, replaced, count int) error {
	m := f.model[id]
	after := max(m.released, len(m.entries)-replaced)
	var entries []*datanodepb.Entry
	for i := range count {
		entries = append(entries, &datanodepb.Entry{Epoch: f.epoch, Value: fmt.Append(nil, id, after+i)})
	}
	err := f.Get(id).Append(m.at(after), entries)
	if err == nil {
		m.entries = append(m.entries[:after], entries...)
	}
	return err
}

func (f *fixture) compact() {
	damaged, err := f.Compact()
	if err != nil || len(damaged) > 0 {
		f.t.Fatal(damaged, err)
	}
}

// countDamaged returns the number of logs that show a loss. All others must equal the model.
func (f *fixture) countDamaged() (damaged int) {
	f.t.Helper()
	for id, m := range f.model {
		l := f.Get(id)
		if l.EndLost() || l.Start().Seq > uint64(m.released) {
			damaged++
			continue
		}
		previous, entries, err := l.Read(uint64(m.released), l.End().Seq, 1<<20)
		same := slices.EqualFunc(entries, m.entries[m.released:], func(a, b *datanodepb.Entry) bool { return proto.Equal(a, b) })
		if err != nil || !same || previous != m.at(m.released) || l.End() != m.at(len(m.entries)) {
			f.t.Fatalf("log %v has %v after %v (%v), want %v", id, entries, previous, err, m.entries[m.released:])
		}
	}
	return damaged
}

func (f *fixture) wantIntact() {
	f.t.Helper()
	if n := f.countDamaged(); n > 0 {
		f.t.Fatalf("%d logs are damaged", n)
	}
}

func TestAgainstAModel(t *testing.T) {
	f, random := newFixture(t, 4), rand.New(rand.NewPCG(seed.ForSingleRun(t), 0))
	for range 1000 {
		id := idOf(random.IntN(1 + random.IntN(4)))
		switch m, n := f.model[id], random.IntN(100); {
		case n < 55:
			f.must(f.append(id, 0, 1+random.IntN(4)))
		case n < 70:
			f.epoch++
			f.must(f.append(id, random.IntN(8), random.IntN(3)))
		case n < 80:
			m.released += random.IntN(len(m.entries) - m.released + 1)
			f.Get(id).Release(uint64(m.released))
		case n < 85:
			f.Get(id).Evict(uint64(random.IntN(len(m.entries) + 1)))
		case n < 94:
			f.compact()
		case n < 99:
			f.crash()
		default:
			f.create(id)
		}
		f.wantIntact()
	}
	f.compact()
	f.compact()
	if u := f.Usage(); u.Total > 3*u.Live+2*f.cfg.SegmentBytes {
		t.Errorf("%d of %d bytes are in use", u.Live, u.Total)
	}
}

// eachDamage calls check after each flipped bit, each shortening and each deletion of a file.
func (f *fixture) eachDamage(check func(file string)) {
	paths, _ := filepath.Glob(filepath.Join(f.cfg.Dir, "*"))
	for _, path := range paths {
		data, err := os.ReadFile(path)
		f.must(err)
		data = data[:min(len(data), len(bytes.TrimRight(data, "\x00"))+8)]
		try := func(err error) {
			f.must(err)
			f.crash()
			check(filepath.Base(path))
		}
		for i := 0; i < len(data); i += 3 {
			flipped := bytes.Clone(data)
			flipped[i] ^= 1 << (i % 7)
			try(os.WriteFile(path, flipped, 0o600))
			try(os.Truncate(path, int64(i)))
		}
		try(os.Remove(path))
		f.must(os.WriteFile(path, data, 0o600))
	}
}

func TestDamageIsNeverSilent(t *testing.T) {
	f := newFixture(t, 3)
	for i := range 12 {
		f.must(f.append(idOf(i%2), 0, 2))
	}
	f.must(f.Close())
	f.eachDamage(func(file string) {
		if damaged := f.countDamaged(); damaged > 2 || damaged > 0 && strings.HasPrefix(file, "manifest") {
			t.Fatalf("damage to %s affects %d logs", file, damaged)
		}
	})
}

func (f *fixture) overwrite(at location) {
	file, err := os.OpenFile(f.file(at).Name(), os.O_WRONLY, 0)
	f.must(err)
	defer file.Close()
	_, err = file.WriteAt([]byte("??"), int64(at.offset+at.size-2))
	f.must(err)
}

func TestDamageAfterTheManifest(t *testing.T) {
	f := newFixture(t, 3)
	f.compact()
	f.must(errors.Join(f.append(idOf(0), 0, 1), f.append(idOf(1), 0, 1)))
	f.overwrite(f.Get(idOf(0)).chunks[0].at)
	for range 2 { // the next manifest keeps the loss
		f.crash()
		if f.countDamaged() != 2 || f.Get(idOf(1)).EndLost() {
			t.Error("exactly the logs without a later record may have lost it")
		}
		f.compact()
	}
}

func TestTornBatchIsNoDamage(t *testing.T) {
	f, id := newFixture(t, 2), idOf(0)
	f.must(f.Get(id).Append(datanode.Position{}, []*datanodepb.Entry{{Epoch: 1}, {Epoch: 2}}))
	f.overwrite(f.Get(id).chunks[0].at)
	for range 2 {
		f.crash()
		f.wantIntact()
		f.must(f.append(id, 0, 1))
	}
}

func TestWritesGoOnAfterAFailure(t *testing.T) {
	f, id := newFixture(t, 1), idOf(0)
	path := f.writer.file.Name()
	f.must(os.Rename(path, path+".away"))
	for range 2 {
		if err := f.append(id, 0, 3); !errors.Is(err, datanode.ErrStorageFailed) {
			t.Errorf("a write to a deleted file: %v", err)
		}
	}
	f.must(os.Rename(path+".away", path))
	f.must(f.append(id, 0, 1))
	f.crash()
	f.wantIntact()
}

func TestChecksumOfTheLeaderIsVerified(t *testing.T) {
	f := newFixture(t, 2)
	f.must(f.append(idOf(0), 0, 2))
	entries := f.model[idOf(0)].entries
	entries[0].Value[0] ^= 8
	for _, e := range entries { // the second one is in the wrong place
		if err := f.Get(idOf(1)).Append(datanode.Position{}, []*datanodepb.Entry{e}); !errors.Is(err, ErrDamaged) {
			t.Errorf("got %v", err)
		}
	}
}

func TestConcurrentWritesShareASync(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, syncs := newFixture(t, 20), 0
		f.cfg.OnSync = func(int, time.Duration) error {
			syncs++
			time.Sleep(time.Millisecond)
			return nil
		}
		var writers errgroup.Group
		for id := range f.model {
			writers.Go(func() error { return f.append(id, 0, 1) })
		}
		f.must(writers.Wait())
		if f.crash(); f.countDamaged() > 0 || syncs > 2 {
			t.Errorf("%d syncs", syncs)
		}
	})
}

// hide makes a file unreadable, until restore is called.
func (f *fixture) hide(path string) (restore func()) {
	f.must(errors.Join(os.Rename(path, path+".away"), os.Symlink(path, path)))
	return func() { f.must(os.Rename(path+".away", path)) }
}

func TestUnreadableSegmentAffectsOnlyItsLogs(t *testing.T) {
	f := newFixture(t, 2)
	f.must(f.append(idOf(0), 0, 1))
	path := f.writer.file.Name()
	f.compact()
	f.hide(path)
	if f.crash(); f.Findings() != 1 || f.countDamaged() != 2 {
		t.Error("after a crash, the newest segment may have had records of any log")
	}
	f.create(idOf(0))
	f.create(idOf(1))
	f.must(f.append(idOf(0), 0, 1))
	f.compact()
	f.must(f.Close())
	f.hide(f.writer.file.Name())
	if f.crash(); f.Findings() != 1 || f.countDamaged() != 1 {
		t.Errorf("after a stop, %d files and %d logs are damaged", f.Findings(), f.countDamaged())
	}
}

func TestSegmentThatReturnsReplacesNoLaterEntry(t *testing.T) {
	for _, missing := range []bool{false, true} {
		f, id := newFixture(t, 1), idOf(0)
		f.compact()
		for range 5 {
			f.must(f.append(id, 0, 1))
		}
		restore := f.hide(f.writer.file.path)
		if missing {
			f.must(os.Remove(f.writer.file.path))
		}
		f.crash()
		f.create(id)
		f.must(errors.Join(f.append(id, 0, 1), f.Close()))
		restore()
		f.crash()
		f.wantIntact()
	}
}

func TestLossEndsWhenAllSegmentsHaveReturned(t *testing.T) {
	f := newFixture(t, 1)
	f.compact()
	for f.newest == 1 {
		f.must(f.append(idOf(0), 0, 1))
	}
	for _, restore := range []func(){f.hide(f.segments[1].path), f.hide(f.segments[2].path)} {
		if f.crash(); f.countDamaged() != 1 {
			t.Error("the log counts as intact")
		}
		f.must(f.Close())
		restore()
	}
	f.crash()
	f.wantIntact()
}

// The first log lacks a segment in its middle, and stays unopened while the second one is used.
func TestUnopenedLogKeepsItsRecordsAndNoOthers(t *testing.T) {
	for _, isMissing := range []bool{false, true} {
		f := newFixture(t, 2)
		unopened := f.model[idOf(0)]
		for f.newest < 5 {
			f.must(errors.Join(f.append(idOf(0), 0, 1), f.append(idOf(1), 0, 1)))
		}
		f.must(f.Close())
		lost := f.segments[3].path
		restore := f.hide(lost)
		if isMissing {
			f.must(os.Remove(lost))
		}
		delete(f.model, idOf(0))
		var sizes []int64
		f.crash()
		for range 6 {
			for range 30 {
				f.must(f.append(idOf(1), 0, 1))
			}
			f.crash()
			used := f.model[idOf(1)]
			used.released = len(used.entries)
			f.Get(idOf(1)).Release(uint64(used.released))
			f.compact()
			sizes = append(sizes, f.Usage().Total)
		}
		if slices.Max(sizes) > sizes[0]+2*f.cfg.SegmentBytes {
			t.Errorf("the files grow with each start: %v", sizes)
		}
		restore()
		f.model[idOf(0)] = unopened
		f.crash()
		f.wantIntact()
	}
}

func TestDamagedLastBatchStaysForAnUnopenedLog(t *testing.T) {
	f := newFixture(t, 2)
	f.must(f.append(idOf(0), 0, 1))
	at := f.Get(idOf(0)).chunks[0].at
	path := f.segments[at.segment].path
	f.must(f.Close())
	f.overwrite(at)
	delete(f.model, idOf(0))
	f.crash()
	f.must(f.append(idOf(1), 0, 1))
	f.compact()
	if _, err := os.Stat(path); err != nil {
		t.Error(err)
	}
}

// Each process leaves the zeros that it has written ahead.
func TestRestartsLeaveNoUnusedSpace(t *testing.T) {
	f := newFixture(t, 1)
	for range 5 {
		f.must(f.append(idOf(0), 0, 1))
		f.crash()
	}
	f.must(f.append(idOf(0), 0, 1))
	f.compact()
	if u := f.Usage(); u.Files > 2*u.Total+pageBytes {
		t.Errorf("the log has %+v", u)
	}
	f.wantIntact()
}

func TestNewestSegmentCanReturn(t *testing.T) {
	f := newFixture(t, 2)
	unopened := f.model[idOf(0)]
	for f.newest < 2 {
		f.must(f.append(idOf(0), 0, 1))
	}
	path := f.writer.file.path
	f.must(f.Close())
	f.must(os.Rename(path, path+".away"))
	delete(f.model, idOf(0))
	f.crash()
	f.create(idOf(1))
	f.compact()
	f.must(f.Close())
	f.must(os.Rename(path+".away", path))
	f.model[idOf(0)] = unopened
	f.crash()
	f.wantIntact()
}

func TestOtherFilesDoNoHarm(t *testing.T) {
	f := newFixture(t, 1)
	f.must(f.append(idOf(0), 0, 1))
	name := filepath.Base(f.writer.file.Name())
	for _, other := range []string{"copy.wal", "._" + name, name + ".wal", "7-1.wal"} {
		f.must(os.WriteFile(filepath.Join(f.cfg.Dir, other), []byte("other"), 0o600))
	}
	f.hide(f.manifestPaths()[0])
	f.crash()
	f.wantIntact()
}

func TestUndeletableSegmentKeepsNoOther(t *testing.T) {
	f, id := newFixture(t, 1), idOf(0)
	first := f.writer.file.Name()
	for range 30 {
		f.must(f.append(id, 0, 2))
	}
	f.must(errors.Join(os.Remove(first), os.MkdirAll(filepath.Join(first, "full"), 0o750)))
	f.Get(id).Release(60)
	f.compact()
	if paths, _ := filepath.Glob(filepath.Join(f.cfg.Dir, "*.wal")); len(paths) != 2 {
		t.Errorf("the segments are %v", paths)
	}
}

// Some logs keep their entries for longer, so the segments must be compacted.
func TestFilesStayWithinTheLimit(t *testing.T) {
	const limit, logs, appends = 1 << 20, 4, 100
	f := newFixture(t, logs)
	f.cfg.SegmentBytes = limit
	f.cfg.OnSync = func(int, time.Duration) error {
		if size := dirsize.Of(f.cfg.Dir); size > limit {
			t.Errorf("the files have %d bytes", size)
		}
		return nil
	}
	f.SetLimit(limit, 0)
	var writers errgroup.Group
	for i := range logs {
		l := f.Get(idOf(i))
		writers.Go(func() (err error) {
			for n := 0; n < appends && err == nil; n++ {
				err = l.Append(l.End(), []*datanodepb.Entry{{Epoch: 1, Value: make([]byte, limit/128)}})
			}
			return err
		})
	}
	done := make(chan error)
	go func() { done <- writers.Wait() }()
	for {
		select {
		case err := <-done:
			f.must(err)
			return
		case <-f.Pressure():
		}
		for i := range logs {
			l := f.Get(idOf(i))
			l.Release(l.End().Seq - min(l.End().Seq, uint64(10*i)))
		}
		f.compact()
	}
}
