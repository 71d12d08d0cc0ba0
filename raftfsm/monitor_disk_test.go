package raftfsm

import (
	"errors"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/metasrv/metasrv"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/raftfsm/disk"
	"github.com/metasrv/metasrv/raftfsm/internal/disktest"
)

func TestShortageOfAMajority(t *testing.T) {
	enough, low, out := memberReport{id: "e"}, memberReport{id: "l", diskLevel: disk.LevelLow}, memberReport{id: "o", diskLevel: disk.LevelExhausted}
	silent := memberReport{id: "s", missedPolls: maxMissedPolls}
	for _, c := range []struct {
		reports []memberReport
		want    disk.Level
		cause   string
	}{
		{[]memberReport{enough}, disk.LevelOK, ""},
		{[]memberReport{enough, enough, out}, disk.LevelOK, ""},
		{[]memberReport{enough, low, low}, disk.LevelLow, "the disk of member l is full, the disk of member l is full"},
		{[]memberReport{enough, low, out}, disk.LevelLow, "the disk of member l is full, the disk of member o is full"},
		{[]memberReport{enough, out, out}, disk.LevelExhausted, "the disk of member o is full, the disk of member o is full"},
		{[]memberReport{enough, silent, out}, disk.LevelExhausted, "the disk of member o is full, member s does not answer"},
		{[]memberReport{enough, silent, silent}, disk.LevelOK, ""},
		{[]memberReport{enough, out}, disk.LevelExhausted, "the disk of member o is full"},
		{[]memberReport{enough, enough, out, out}, disk.LevelExhausted, "the disk of member o is full, the disk of member o is full"},
	} {
		got := diskShortage{}
		if s := quorumDiskShortage(c.reports); s != nil {
			got = *s
		}
		if got.level != c.want || got.cause != c.cause {
			t.Errorf("%v: %v, want level %d for %q", c.reports, got, c.want, c.cause)
		}
	}
}

// A metasrv leader with space refuses writes that a majority could not store, and gives the true
// reason. Reads go on. Writes go on by themselves once there is space.
func TestWritesAreRefusedWhereNoMajorityHasSpace(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var free [3]atomic.Uint64
		c := clusterOnDisks(t, &free)
		at, leader := c.leader()
		b, d := (at+1)%3, (at+2)%3
		l, _ := leader.Leadership()
		duty := putProposal("duty", "1")
		duty.PlannedTerm = l.Term
		refused := func(from disk.Level) func() bool {
			return func() bool { return leader.monitor.checkQuorumDiskSpace(from) != nil }
		}
		free[b].Store(100 << 20)
		time.Sleep(3 * disk.MeasureInterval) // simulated
		mustPut(t, leader, "one of three is full")
		free[d].Store(100 << 20)
		eventually(t, "the shortage is known", refused(disk.LevelLow))
		event := duty
		event.Kind = storagepb.CommandKind_COMMAND_KIND_RECORD_EVENTS
		if err := leader.monitor.checkDiskSpaceForProposal(event); !errors.Is(err, metasrv.ErrDiskFull) {
			t.Errorf("an event may use the reserved space: %v", err)
		}
		_, err := put(within(t, time.Minute), leader, "refused", "1")
		if !errors.Is(err, metasrv.ErrDiskFull) || !strings.Contains(err.Error(), "member "+c.servers[b].ID+" is full") {
			t.Errorf("a write that no majority has space for ended with %v; want ErrDiskFull that names the members", err)
		}
		if s := leader.Status(); s.DiskFull == nil || len(s.FullVoters()) != 2 {
			t.Error("the status of the metasrv leader doesn't say that writes are refused")
		}
		if _, err := leader.Propose(within(t, time.Minute), duty); err != nil {
			t.Errorf("a duty in the space that is kept for it: %v", err)
		}
		free[b].Store(1 << 20)
		free[d].Store(1 << 20)
		eventually(t, "the end of the reserves is known", refused(disk.LevelExhausted))
		if _, err := leader.Propose(within(t, time.Minute), duty); !errors.Is(err, metasrv.ErrDiskFull) {
			t.Errorf("a duty without space: %v", err)
		}
		if view, err := leader.Barrier(within(t, time.Minute)); err != nil || get(view, "refused") != "<absent>" {
			t.Errorf("a read without space: %v", err)
		}
		free[b].Store(1 << 30)
		eventually(t, "writes go on", func() bool {
			_, err := put(within(t, time.Minute), leader, "after", "v")
			return err == nil
		})
		if now, leads := leader.Leadership(); !leads || now.Term != l.Term {
			t.Errorf("the leadership of term %d was lost", l.Term)
		}
	})
}

// The metasrv leader knows which voters have no space, or aren't ready.
func TestLeaderKnowsTheConditionOfVoters(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var free, late [3]atomic.Uint64
		c := newCluster(t, 3, func(c *cluster) {
			c.configure = func(i int, cfg *Config) {
				free[i].Store(1 << 30)
				cfg.MinFreeDisk = 256 << 20
				cfg.freeSpace = func(string) (uint64, error) { return free[i].Load(), nil }
				cfg.NotReady = func() string { return strings.Repeat("late", int(late[i].Load())) }
				cfg.Notices = func() []string { return []string{cfg.MemberID} }
			}
		})
		at, leader := c.leader()
		full, behind := (at+1)%3, (at+2)%3
		free[full].Store(100 << 20)
		late[behind].Store(1)
		eventually(t, "the conditions are known", func() bool {
			found := map[string]Member{}
			for _, m := range leader.Members() {
				found[m.Record.Id] = m
			}
			a, b, self := found[c.servers[full].ID], found[c.servers[behind].ID], found[c.servers[at].ID]
			return a.DiskFull && a.NotReady == "" && !b.DiskFull && b.NotReady == "late" && slices.Equal(b.Notices, []string{b.Record.Id}) && !self.DiskFull && self.NotReady == ""
		})
		for _, m := range c.nodes[full].Members() {
			if m.DiskFull || m.NotReady != "" {
				t.Errorf("a follower says %+v", m)
			}
		}
	})
}

// The metasrv leader also knows the condition of a non-voter. Its full disk doesn't count against
// the majority.
func TestLeaderKnowsTheConditionOfNonVoters(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var free atomic.Uint64
		free.Store(1 << 30)
		c := newCluster(t, 1, func(c *cluster) {
			c.configure = func(i int, cfg *Config) {
				if i > 0 {
					cfg.MinFreeDisk = 256 << 20
					cfg.freeSpace = func(string) (uint64, error) { return free.Load(), nil }
					cfg.NotReady = func() string { return "late" }
					cfg.Notices = func() []string { return []string{"ends"} }
				}
			}
		})
		_, leader := c.leader()
		d := c.join("d")
		if _, err := leader.AddMember(t.Context(), c.servers[d], MemberChangeOptions{}); err != nil {
			t.Fatal(err)
		}
		eventually(t, "its readiness is known", func() bool {
			m := leader.Members()[1]
			return m.NotReady == "late" && slices.Equal(m.Notices, []string{"ends"})
		})
		free.Store(100 << 20)
		eventually(t, "its full disk is known", func() bool { return leader.Members()[1].DiskFull })
		if err := leader.Shortage(); err != nil {
			t.Errorf("the only voter has space, but: %v", err)
		}
	})
}

// If the disks of the remaining members are full, nobody is elected, and the members say why.
func TestShortageIsKnownWhereNobodyLeads(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var free [3]atomic.Uint64
		c := clusterOnDisks(t, &free)
		at, _ := c.leader()
		left := []int{(at + 1) % 3, (at + 2) % 3}
		for _, i := range left {
			free[i].Store(0)
			c.nodes[i].storage.disk.MarkFull()
		}
		c.stop(at)
		for _, i := range left {
			eventually(t, "the shortage is known", func() bool { return c.nodes[i].Shortage() != nil })
			err := c.nodes[i].Shortage()
			for _, full := range left {
				if !errors.Is(err, metasrv.ErrDiskFull) || !strings.Contains(err.Error(), "the disk of member "+c.servers[full].ID+" is full") {
					t.Errorf("member %s says %v", c.servers[i].ID, err)
				}
			}
		}
		for _, i := range left {
			free[i].Store(1 << 30)
		}
		c.leader()
	})
}

// The disks of both followers are really full. Writes are then refused at once. That holds if the
// metasrv leader stays, and if it is lost because its followers are busy with their disks.
// Everything goes on when there is space.
func TestFullDisksOfBothFollowers(t *testing.T) { onEachLog(t, fullDisksOfBothFollowers) }

func fullDisksOfBothFollowers(t *testing.T, keepLog func(*Config)) {
	disk := disktest.MountSmallDisk(t, 64<<20)
	const roomy = 0
	c := newCluster(t, 3, func(c *cluster) {
		c.timing.Flush = 50 * time.Millisecond
		c.configure = func(i int, cfg *Config) {
			keepLog(cfg)
			if i != roomy {
				cfg.DataDir = filepath.Join(disk, cfg.MemberID)
			}
		}
	})
	_, leader := c.leader()
	eventually(t, "the member with space leads", func() bool {
		_, err := leader.TransferLeadership(within(t, 10*time.Second), c.servers[roomy].ID)
		_, leader = c.leader()
		return err == nil && leader == c.nodes[roomy]
	})
	empty := disktest.FillDisk(t, disk, 128<<10)
	value := strings.Repeat("x", 256<<10) // a WAL segment reserves its space when it is created
	acknowledged, i := map[string]bool{}, 0
	write := func(n *Node) error {
		i++
		_, err := put(within(t, time.Second), n, key(i), value)
		if err == nil {
			acknowledged[key(i)] = true
		}
		return err
	}
	eventually(t, "writes are refused for the full disks", func() bool {
		err := write(c.nodes[roomy])
		return errors.Is(err, metasrv.ErrDiskFull) || errors.Is(err, metasrv.ErrNotLeader) && errors.Is(c.nodes[roomy].Shortage(), metasrv.ErrDiskFull)
	})
	empty()
	eventually(t, "writes go on without a restart", func() bool {
		_, leader := c.leader()
		return write(leader) == nil
	})
	for _, n := range c.nodes {
		if n.Err() != nil {
			t.Errorf("member %s ended: %v", n.cfg.MemberID, n.Err())
		}
		eventually(t, "a member has every acknowledged write", func() bool {
			for key := range acknowledged {
				if get(n.View(), key) != value {
					return false
				}
			}
			return true
		})
	}
}
