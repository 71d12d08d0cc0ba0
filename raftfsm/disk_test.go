package raftfsm

import (
	"errors"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/raftfsm/disk"
	"github.com/metasrv/metasrv/raftfsm/internal/disktest"
	"github.com/metasrv/metasrv/raftfsm/logstore"
)

// clusterOnDisks starts three members. free has the free bytes on their disks, which are a gigabyte
// at first.
func clusterOnDisks(t *testing.T, free *[3]atomic.Uint64) *cluster {
	t.Helper()
	return newCluster(t, 3, func(c *cluster) {
		c.configure = func(i int, cfg *Config) {
			free[i].Store(1 << 30)
			cfg.MinFreeDisk = 256 << 20
			cfg.freeSpace = func(string) (uint64, error) { return free[i].Load(), nil }
		}
	})
}

// If the folder of a member was removed, the member must stop. Otherwise it would acknowledge
// writes that nobody finds again.
func TestRemovedFolderEndsTheMember(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1)
		_, n := c.leader()
		mustPut(t, n, "before")
		if err := os.Rename(c.folder(0), c.folder(0)+".moved"); err != nil {
			t.Fatal(err)
		}
		select {
		case <-n.Done():
			if !strings.Contains(n.Err().Error(), "was removed or renamed") {
				t.Errorf("it ended with %v", n.Err())
			}
		case <-time.After(10 * disk.MeasureInterval):
			t.Error("it goes on")
		}
	})
}

// If too little space is free, the metasrv leader refuses writes of clients, and names the full
// disk. It still serves reads. Once there is space, it accepts writes again in the same term.
func TestWritesAreRefusedBelowTheFloor(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var free [3]atomic.Uint64
		c := clusterOnDisks(t, &free)
		at, leader := c.leader()
		l, _ := leader.Leadership()
		mustPut(t, leader, "before")
		setAll := func(bytes uint64) { // otherwise the leadership is handed over
			for i := range free {
				free[i].Store(bytes)
			}
		}
		setAll(100 << 20)
		eventually(t, "the shortage is seen", func() bool { return leader.Status().DiskFull != nil })
		_, err := put(within(t, time.Minute), leader, "refused", "1")
		if !errors.Is(err, metasrv.ErrDiskFull) || !strings.Contains(err.Error(), "member "+c.servers[at].ID) || !strings.Contains(err.Error(), c.folder(at)) {
			t.Errorf("a write below the floor ended with %v; want ErrDiskFull that names member and folder", err)
		}
		duty := putProposal("duty", "1")
		duty.PlannedTerm = l.Term
		if _, err := leader.Propose(within(t, time.Minute), duty); err != nil {
			t.Errorf("a duty below the floor: %v", err)
		}
		setAll(1 << 20)
		eventually(t, "the end of the reserve is seen", func() bool {
			_, err := leader.Propose(within(t, time.Minute), duty)
			return errors.Is(err, metasrv.ErrDiskFull)
		})
		if view, err := leader.Barrier(within(t, time.Minute)); err != nil || get(view, "before") != "v" || get(view, "refused") != "<absent>" {
			t.Errorf("a read without space: %v", err)
		}
		free[at].Store(1 << 30) // first, because the metasrv leader would hand over if it saw the space of the others before its own
		eventually(t, "the metasrv leader has space", func() bool { return leader.storage.disk.CheckLevel(disk.LevelLow) == nil })
		setAll(1 << 30)
		eventually(t, "writes go on", func() bool {
			_, err := put(within(t, time.Minute), leader, "after", "v")
			return err == nil
		})
		if now, leads := leader.Leadership(); !leads || now.Term != l.Term {
			t.Errorf("the leadership of term %d was lost", l.Term)
		}
	})
}

func mustPut(t *testing.T, n *Node, key string) {
	t.Helper()
	if _, err := put(within(t, time.Minute), n, key, "v"); err != nil {
		t.Fatalf("put %s: %v", key, err)
	}
}

// onEachLog runs a test with each log format, in simulated time. One case has segments that end
// often. In another case not even one segment fits on a small disk.
func onEachLog(t *testing.T, test func(t *testing.T, keepLog func(*Config))) {
	for name, keepLog := range map[string]func(*Config){
		"boltdb":             func(*Config) {},
		"wal":                func(c *Config) { c.LogStore = logstore.WAL },
		"wal/small_segments": func(c *Config) { c.LogStore, c.wal.SegmentBytes = logstore.WAL, shortSegment },
	} {
		t.Run(name, func(t *testing.T) {
			if testing.Short() && name == "wal" {
				t.Skip("skipped with -short: it fills large segments")
			}
			synctest.Test(t, func(t *testing.T) { test(t, keepLog) })
		})
	}
}

// A member whose disk is really full refuses writes, but doesn't end. It keeps every acknowledged
// key, and goes on when there is space.
func TestFullDiskOfTheOnlyMember(t *testing.T) { onEachLog(t, fullDiskOfTheOnlyMember) }

func fullDiskOfTheOnlyMember(t *testing.T, keepLog func(*Config)) {
	disk := disktest.MountSmallDisk(t, 64<<20)
	c := newCluster(t, 1, func(c *cluster) {
		c.dir = disk
		c.timing.Flush = 50 * time.Millisecond
		c.configure = func(_ int, cfg *Config) { keepLog(cfg) }
	})
	_, n := c.leader()
	empty := disktest.FillDisk(t, disk, 256<<10)
	acknowledged := map[string]string{}
	value := strings.Repeat("x", 4<<10)
	write := func(i int) error {
		_, err := put(within(t, time.Second), n, key(i), value)
		if err == nil {
			acknowledged[key(i)] = value
		}
		return err
	}
	i := 0
	for refused := 0; n.Status().DiskFull == nil || refused < 20; i++ {
		if write(i) != nil {
			refused++
		}
	}
	if n.Err() != nil {
		t.Fatalf("the member ended: %v", n.Err())
	}
	if err := n.Status().DiskFull; !errors.Is(err, metasrv.ErrDiskFull) {
		t.Errorf("the status says %v", err)
	}
	for key, value := range acknowledged {
		if get(n.View(), key) != value {
			t.Errorf("%s can't be read while the disk is full", key)
		}
	}
	t.Logf("%d of %d writes were taken before the disk was full", len(acknowledged), i)
	empty()
	eventually(t, "writes go on without a restart", func() bool { i++; return write(i) == nil })
	eventually(t, "the checkpoint is written again", func() bool { return n.fsm.Checkpoints.Index() > 0 && n.Status().DiskFull == nil })
	c.stop(0)
	n = c.start(0)
	c.leader()
	for key, value := range acknowledged {
		if get(n.View(), key) != value {
			t.Errorf("%s was acknowledged and is lost", key)
		}
	}
}

// A metasrv leader without space hands over if a majority has space without it. Otherwise it stays
// the leader.
func TestLeaderWithoutSpaceHandsOver(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var free [3]atomic.Uint64
		c := clusterOnDisks(t, &free)
		at, leader := c.leader()
		other, third := (at+1)%3, (at+2)%3
		free[third].Store(100 << 20)
		free[at].Store(100 << 20)
		eventually(t, "the shortage is seen", func() bool {
			return leader.Status().DiskFull != nil && c.nodes[third].Status().DiskFull != nil
		})
		time.Sleep(10 * disk.MeasureInterval) // simulated
		if now, _ := c.leader(); now != at {
			t.Errorf("member %s hands over although no majority has space", c.servers[at].ID)
		}
		free[third].Store(1 << 30)
		eventually(t, "another member takes writes", func() bool {
			now, leader := c.leader()
			_, err := put(within(t, time.Minute), leader, "after", "1")
			return now != at && err == nil
		})
		free[other].Store(1 << 30)
		time.Sleep(10 * disk.MeasureInterval)
		if now, _ := c.leader(); now == at {
			t.Error("the member without space leads again")
		}
	})
}

// If the disk of the metasrv leader is really full, another member leads and accepts writes.
func TestFullDiskOfALeader(t *testing.T) { onEachLog(t, fullDiskOfALeader) }

func fullDiskOfALeader(t *testing.T, keepLog func(*Config)) {
	disk := disktest.MountSmallDisk(t, 64<<20)
	const small = 0
	c := newCluster(t, 3, func(c *cluster) {
		c.timing.Flush = 50 * time.Millisecond
		c.configure = func(i int, cfg *Config) {
			keepLog(cfg)
			if i == small {
				cfg.DataDir = filepath.Join(disk, "a")
			}
		}
	})
	_, leader := c.leader()
	eventually(t, "the member with the small disk leads", func() bool {
		_, err := leader.TransferLeadership(within(t, 10*time.Second), c.servers[small].ID)
		_, leader = c.leader()
		return err == nil && leader == c.nodes[small]
	})
	empty := disktest.FillDisk(t, disk, 128<<10)
	value := strings.Repeat("x", 8<<10)
	acknowledged := map[string]bool{}
	i, elsewhere := 0, 0
	eventually(t, "another member takes writes", func() bool {
		for ; elsewhere < 100; i++ {
			at, leader := c.leader()
			if _, err := put(within(t, time.Second), leader, key(i), value); err != nil {
				i++
				return false
			}
			acknowledged[key(i)] = true
			if at != small {
				elsewhere++
			}
		}
		return true
	})
	if err := c.nodes[small].Err(); err != nil {
		t.Fatalf("the member with the full disk ended: %v", err)
	}
	empty()
	eventually(t, "the member with the small disk has every acknowledged write", func() bool {
		view := c.nodes[small].View()
		for key := range acknowledged {
			if get(view, key) != value {
				return false
			}
		}
		return true
	})
}

// The cluster goes on without a follower whose disk is full. The follower catches up when it has
// space.
func TestFullDiskOfAFollower(t *testing.T) { onEachLog(t, fullDiskOfAFollower) }

func fullDiskOfAFollower(t *testing.T, keepLog func(*Config)) {
	disk := disktest.MountSmallDisk(t, 64<<20)
	const small = 2
	c := newCluster(t, 3, func(c *cluster) {
		c.timing.Flush = 50 * time.Millisecond
		c.configure = func(i int, cfg *Config) {
			keepLog(cfg)
			if i == small {
				cfg.DataDir = filepath.Join(disk, "c")
			}
		}
	})
	at, leader := c.leader()
	if at == small { // the member with the small disk must be a follower
		c.stop(at)
		at, leader = c.leader()
		c.start(small)
	}
	follower := c.nodes[small]
	eventually(t, "the follower follows", func() bool { return follower.Status().CaughtUp })
	empty := disktest.FillDisk(t, disk, 128<<10)
	value := strings.Repeat("x", 8<<10)
	n := 0
	for ; follower.Status().DiskFull == nil || n < 300; n++ {
		if _, err := put(within(t, time.Minute), leader, key(n), value); err != nil {
			t.Fatalf("write %d while a follower's disk is full: %v", n, err)
		}
	}
	if _, leads := leader.Leadership(); !leads || leader != c.nodes[at] {
		t.Error("the metasrv leader has changed")
	}
	for _, m := range c.nodes {
		if m.Err() != nil {
			t.Fatalf("member %s ended: %v", m.cfg.MemberID, m.Err())
		}
	}
	if !follower.Status().DiskOut {
		t.Error("the follower doesn't say that it can't follow")
	}
	empty()
	eventually(t, "the follower catches up without a restart", func() bool {
		return get(follower.View(), key(n-1)) == value
	})
	// The metasrv leader still makes its own changes, such as the rise of the cluster version.
	eventually(t, "both have the same state", func() bool {
		return maps.Equal(contentOf(follower.View()), contentOf(leader.View()))
	})
}

// A member whose disk is full can close although an entry waits for the checkpoint, which can't be
// written.
func TestMemberClosesWhileAnEntryWaitsForSpace(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var free [3]atomic.Uint64
		c := clusterOnDisks(t, &free)
		at, leader := c.leader()
		full := (at + 1) % 3
		follower := c.nodes[full]
		follower.fsm.Checkpoints.SetFlushBytes(1000)
		free[full].Store(0)
		eventually(t, "the follower sees that its disk is full", follower.storage.disk.IsExhausted)
		for i := 0; !follower.fsm.Checkpoints.IsApplyPaused(); i++ {
			mustPut(t, leader, key(i))
		}
		mustPut(t, leader, "waits")
		synctest.Wait()
		closed := make(chan error, 1)
		go func() { closed <- follower.Close(t.Context()) }()
		select {
		case err := <-closed:
			if err != nil {
				t.Error(err)
			}
		case <-time.After(time.Minute):
			t.Error("it doesn't close")
			free[full].Store(1 << 30)
			follower.storage.disk.Measure(time.Now())
			<-closed
		}
		c.nodes[full] = nil
	})
}

// shortSegment is a segment size in bytes that makes segments end often.
const shortSegment = 8 << 10
