package sharedlog

import (
	"testing"

	datanodepb "github.com/metasrv/metasrv/proto/metasrv/datanode/v1"
)

// newStagedFixture returns a fixture whose first log has two entries, and a staged third one.
func newStagedFixture(t *testing.T) (f *fixture, staged []*datanodepb.Entry) {
	t.Helper()
	f = newFixture(t, 2)
	f.must(f.append(idOf(0), 0, 2))
	staged = []*datanodepb.Entry{{Epoch: f.epoch, Value: []byte("staged")}}
	f.must(f.Get(idOf(0)).Stage(staged))
	f.wantIntact()
	return f, staged
}

// expect adds entries to the model of the first log.
func (f *fixture) expect(entries []*datanodepb.Entry) {
	m := f.model[idOf(0)]
	m.entries = append(m.entries, entries...)
}

func TestAppendOfStagedEntriesWritesNothing(t *testing.T) {
	f, staged := newStagedFixture(t)
	l := f.Get(idOf(0))
	before := f.Usage().Appended
	f.must(l.Append(l.End(), staged))
	if written := f.Usage().Appended - before; written != 0 {
		t.Errorf("the append has written %d bytes", written)
	}
	f.expect(staged)
	f.wantIntact()
	f.must(l.Unstage())
	f.compact()
	f.crash()
	f.wantIntact()
}

// The manifest has the end of the log before the staged entry.
func TestLossOfAnAppendedStagedEntryIsNoticed(t *testing.T) {
	f, staged := newStagedFixture(t)
	l := f.Get(idOf(0))
	at := l.staged.at
	f.must(f.append(idOf(1), 0, 1))
	f.must(f.saveManifest())
	f.must(l.Append(l.End(), staged))
	f.expect(staged)
	_, err := f.segments[at.segment].WriteAt([]byte("damage"), int64(at.offset))
	f.must(err)
	f.crash()
	f.countDamaged() // it fails for a log that has lost an entry unnoticed
}

func TestUnstageAfterAFailedStage(t *testing.T) {
	f := newFixture(t, 1)
	f.must(f.append(idOf(0), 0, 1))
	l := f.Get(idOf(0))
	f.must(f.writer.file.Close())
	if l.Stage([]*datanodepb.Entry{{Epoch: f.epoch}}) == nil {
		t.Fatal("a write to a closed file has succeeded")
	}
	if !l.HasStaged() {
		t.Error("the log rules out that the failed write has reached the disk")
	}
	f.must(l.Unstage())
	f.crash()
	f.wantIntact()
}

func TestOpenAddsStagedEntries(t *testing.T) {
	f, staged := newStagedFixture(t)
	f.crash()
	f.expect(staged)
	f.wantIntact()
}

func TestUnstagedEntriesDoNotReturn(t *testing.T) {
	f, _ := newStagedFixture(t)
	f.must(f.Get(idOf(0)).Unstage())
	f.crash()
	f.wantIntact()
	f.compact()
	f.crash()
	f.wantIntact()
}

func TestOtherEntriesReplaceStagedOnes(t *testing.T) {
	f, _ := newStagedFixture(t)
	f.must(f.append(idOf(0), 0, 1))
	f.wantIntact()
	f.crash()
	f.wantIntact()
}

func TestAppendAfterTheStagedRecordWasCompacted(t *testing.T) {
	f, staged := newStagedFixture(t)
	l := f.Get(idOf(0))
	segment := l.staged.at.segment
	for f.segments[segment] != nil {
		f.must(f.append(idOf(1), 0, 4))
		other := f.model[idOf(1)]
		other.released = len(other.entries)
		f.Get(idOf(1)).Release(uint64(other.released))
		f.compact()
	}
	f.must(l.Append(l.End(), staged))
	f.expect(staged)
	f.crash()
	f.wantIntact()
}
