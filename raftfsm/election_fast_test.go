package raftfsm

import (
	"bytes"
	"errors"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/metasrv/metasrv/raftfsm/memnet"
)

// slowElections makes followers wait very long for heartbeats, so that they don't start an election
// by timeout during a test.
func slowElections(c *cluster) {
	c.timing.Heartbeat, c.timing.Election, c.timing.LeaderLease = 3*time.Second, 3*time.Second, 2*time.Second
}

func TestEndedLeaderIsSucceededAtOnce(t *testing.T) { synctest.Test(t, endedLeaderIsSucceededAtOnce) }

func endedLeaderIsSucceededAtOnce(t *testing.T) {
	c := newCluster(t, 3, slowElections)
	i, old := c.leader()
	l, _ := old.Leadership()
	if _, err := put(t.Context(), old, "k", "v"); err != nil {
		t.Fatal(err)
	}
	c.stop(i)
	began := time.Now()
	_, next := c.leader()
	// Followers campaign after 0.75 s and 2.25 s. An election by missing heartbeats would take 3 s
	// to 6 s.
	if took := time.Since(began); took > 3*time.Second {
		t.Errorf("succeeded after %v", took)
	}
	// The first candidate may lack the last entry.
	if now, _ := next.Leadership(); now.Term > l.Term+2 {
		t.Errorf("term %d follows term %d", now.Term, l.Term)
	}
}

// The log of a successor names the leader that has ended. That holds even if another candidate
// failed before, although raft then knows no leader.
func TestSuccessorNamesWhoHasEnded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var out lockedBuffer
		c := newCluster(t, 3, slowElections, func(c *cluster) {
			c.configure = func(_ int, cfg *Config) { cfg.Logger = slog.New(slog.NewTextHandler(&out, nil)) }
		})
		i, old := c.leader()
		first := 0 // the first member to campaign
		if i == 0 {
			first = 1
		}
		c.net.Hold(c.servers[i].RaftAddr, c.servers[first].RaftAddr)
		mustPut(t, old, "k") // the first member lacks this entry, so nobody votes for it
		c.net.Crash(old.cfg.Network.(*memnet.Host))
		c.net.Release(c.servers[i].RaftAddr, c.servers[first].RaftAddr)
		c.stop(i)
		c.leader()
		var lines []string
		for line := range strings.Lines(out.String()) {
			if strings.Contains(line, "starts an election") {
				lines = append(lines, line)
			}
		}
		if len(lines) != 2 {
			t.Errorf("%d members stood for election, want 2", len(lines))
		}
		for _, line := range lines {
			if !strings.Contains(line, " leader="+c.servers[i].ID+" ") {
				t.Errorf("the leader %s is not in: %s", c.servers[i].ID, line)
			}
		}
	})
}

// A leader that can't be reached may still run, so only missing heartbeats start an election.
func TestCutOffLeaderIsSucceededByTimeout(t *testing.T) {
	synctest.Test(t, cutOffLeaderIsSucceededByTimeout)
}

func cutOffLeaderIsSucceededByTimeout(t *testing.T) {
	c := newCluster(t, 3, slowElections)
	i, old := c.leader()
	c.net.Cut(c.servers[i].RaftAddr)
	began := time.Now()
	eventually(t, "another member leads", func() bool {
		for j, n := range c.nodes {
			if _, ok := n.Leadership(); ok && j != i {
				return true
			}
		}
		return false
	})
	if took := time.Since(began); took < 3*time.Second/2 {
		t.Errorf("succeeded after %v", took)
	}
	eventually(t, "the old one lets go", func() bool { _, ok := old.Leadership(); return !ok })
}

// The end of a follower doesn't make the others start an election.
func TestEndedFollowerChangesNothing(t *testing.T) { synctest.Test(t, endedFollowerChangesNothing) }

func endedFollowerChangesNothing(t *testing.T) {
	c := newCluster(t, 3, slowElections)
	i, leader := c.leader()
	l, _ := leader.Leadership()
	for j := range c.nodes {
		if j != i {
			c.stop(j)
			c.start(j)
		}
	}
	if _, err := put(t.Context(), leader, "k", "v"); err != nil {
		t.Fatal(err)
	}
	if now, ok := leader.Leadership(); !ok || now.Term != l.Term {
		t.Errorf("term %d follows term %d", now.Term, l.Term)
	}
}

// A failed member closes its own connections. Raft's errors about that must not be logged, because
// they would hide the reason of the failure.
func TestFailureIsTheLastErrorOfAMember(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var out lockedBuffer
		c := newCluster(t, 3, func(c *cluster) {
			c.configure = func(i int, cfg *Config) {
				if i == 0 {
					cfg.Logger = slog.New(slog.NewTextHandler(&out, &slog.HandlerOptions{Level: slog.LevelError}))
				}
			}
		})
		c.leader()
		n := c.nodes[0]
		n.life.fail(errors.New("for a test"))
		<-n.life.raftDown.Done()
		synctest.Wait()
		_ = n.Close(t.Context())
		c.nodes[0] = nil
		_, behind, failed := strings.Cut(out.String(), "for a test")
		if !failed || strings.Contains(behind, "level=") {
			t.Errorf("it wrote: %s", out.String())
		}
	})
}

// lockedBuffer is a buffer for concurrent writers.
type lockedBuffer struct {
	mu sync.Mutex
	b  bytes.Buffer
}

func (l *lockedBuffer) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.b.Write(p)
}

func (l *lockedBuffer) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.b.String()
}
