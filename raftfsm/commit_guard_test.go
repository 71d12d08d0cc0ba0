package raftfsm

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/metasrv/metasrv/raftfsm/internal/disktest"
	"github.com/metasrv/metasrv/raftfsm/logstore"
)

// Members a and b commit entries while c is down. Then b is set back to a disk image, and elects a
// leader with c. Member a returns, and must keep the entries.
func TestMemberKeepsEntriesThatTheOthersHaveLost(t *testing.T) {
	for name, later := range map[string]int{"the others have fewer entries": 1, "they have more": 20, "they send a snapshot": 200} {
		t.Run(name, func(t *testing.T) { synctest.Test(t, func(t *testing.T) { keepsEntries(t, later, false) }) })
	}
	// Member b has also forgotten its vote, so one term gets two leaders.
	for name, later := range map[string]int{"the same term, fewer entries": 1, "the same term, more entries": 20} {
		t.Run(name, func(t *testing.T) { synctest.Test(t, func(t *testing.T) { keepsEntries(t, later, true) }) })
	}
	t.Run("they send a snapshot, and can't write the file of committed entries", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) { keepsEntries(t, 200, false, 1, 2) })
	})
}

// keepsEntries lets the others write later keys. election says that there is one after the disk
// image. The members in withoutFile can't open the file "committed" afterwards.
func keepsEntries(t *testing.T, later int, election bool, withoutFile ...int) {
	c := newCluster(t, 3, withPriorities(2, 1, 1), func(c *cluster) {
		c.timing.Flush = time.Second
		c.log = logstore.Retention{Trailing: 50, Threshold: 50, Interval: 100 * time.Millisecond}
	})
	c.awaitLeader(0)
	c.stop(1)
	image := disktest.CopyFolder(t, c.folder(1))
	if election {
		mustPut(t, c.nodes[0], "b lacks this, so it can't win")
		time.Sleep(time.Second)
		c.stop(2)
		time.Sleep(5 * time.Second)
		c.start(1)
	} else {
		c.start(1)
		c.stop(2)
	}
	c.awaitLeader(0)
	for i := range 10 {
		mustPut(t, c.nodes[0], key(i))
	}
	c.stopAll()
	if err := errors.Join(os.RemoveAll(c.folder(1)), os.CopyFS(c.folder(1), os.DirFS(image))); err != nil {
		t.Fatal(err)
	}
	for _, member := range withoutFile {
		path := filepath.Join(c.folder(member), committedFileName)
		if err := errors.Join(os.RemoveAll(path), os.Symlink("missing/file", path)); err != nil {
			t.Fatal(err)
		}
	}
	c.start(1)
	c.start(2)
	_, leader := c.leader()
	for i := range later {
		mustPut(t, leader, key(100+i))
	}
	time.Sleep(2 * c.timing.Flush)

	for _, when := range []string{"at its return", "after a restart"} {
		a := c.start(0)
		eventually(t, "member a reports the conflict "+when, func() bool { return a.Status().Conflict != nil })
		time.Sleep(10 * time.Second)
		if _, err := a.ReadBarrier(within(t, time.Second)); a.Err() != nil || err == nil {
			t.Errorf("%s, the member has the error %v, and a read gets %v", when, a.Err(), err)
		}
		if v := a.View(); get(v, key(9)) == "<absent>" || get(v, key(100)) != "<absent>" {
			t.Fatalf("%s, the member has its own last key as %s, and that of the others as %s", when, get(v, key(9)), get(v, key(100)))
		}
		_, leader = c.leader()
		mustPut(t, leader, "the others go on")
		c.stop(0)
	}
}

// A follower that catches up applies the entries of several terms at once.
func TestCommittedListHasEachTermBoundary(t *testing.T) {
	for name, test := range map[string]struct {
		terms []uint64 // of the entries 1 to 8
		want  committedList
	}{
		"whole log":     {[]uint64{1, 1, 2, 2, 2, 4, 5, 5}, committedList{{1, 1}, {2, 1}, {3, 2}, {5, 2}, {6, 4}, {7, 5}}},
		"compacted log": {[]uint64{0, 0, 0, 2, 2, 2, 2, 5}, committedList{{1, 1}, {4, 2}, {7, 2}, {8, 5}}},
		"no log":        {make([]uint64, 8), committedList{{1, 1}}},
	} {
		got := committedList{{1, 1}}.withTermBoundaries(logPosition{8, 5}, func(index uint64) uint64 { return test.terms[index-1] })
		if !slices.Equal(got, test.want) {
			t.Errorf("%s: got %v, want %v", name, got, test.want)
		}
	}
}

func TestCommittedFile(t *testing.T) {
	var l committedList
	for i := range uint64(300) {
		l = l.withPosition(logPosition{index: i + 1, term: i/5 + 1})
	}
	if len(l) != maxCommittedPositions || !slices.Equal(l[maxCommittedPositions-2:], committedList{{296, 60}, {300, 60}}) {
		t.Fatalf("the list is %v", l)
	}
	file := l.encode(7)
	if got := decodeCommittedList(file, 7); !slices.Equal(got, l) {
		t.Errorf("read %v", got)
	}
	// A wrong position would make the member refuse a good leader.
	if decodeCommittedList(file, 8) != nil || decodeCommittedList(file[:100], 7) != nil {
		t.Error("a short file, or that of another folder, was read")
	}
	for i := range file {
		damaged := slices.Clone(file)
		if damaged[i]++; decodeCommittedList(damaged, 7) != nil {
			t.Fatalf("damage at byte %d was not noticed", i)
		}
	}
}
