package heartbeat

import (
	"fmt"
	"testing"

	"github.com/metasrv/metasrv/raftfsm/memory"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// inSyncIn returns the writer of group g, its members in sync, and the storage with which the
// writer would be in sync again.
func inSyncIn(t testing.TB, v state.View) string {
	t.Helper()
	g, err := Group(v, "g")
	if err != nil {
		t.Fatal(err)
	}
	s := fmt.Sprintf("%d writes, in sync:", g.WriterNodeId)
	for _, m := range g.Members {
		if m.InSync {
			s += fmt.Sprint(" ", m.NodeId)
		}
	}
	if g.WriterStorageGeneration != nil {
		s += fmt.Sprint(", with storage ", *g.WriterStorageGeneration, ": ", g.WriterNodeId)
	}
	return s
}

// Until the next election, the storage on which the writer wrote has every acknowledged write. So
// the writer is in sync again if it comes back with that storage. A follower isn't, because the
// writer may have acknowledged writes without it.
func TestMemberWhoseStorageIsBack(t *testing.T) {
	type step struct {
		do   func(t *testing.T, n *memory.Node)
		want string
	}
	on := func(node uint64, storage, want string) step {
		return step{func(t *testing.T, n *memory.Node) { join(t, n, node, storage, "g") }, want}
	}
	leave := func(node uint64, storage, want string) step {
		return step{func(t *testing.T, n *memory.Node) { join(t, n, node, storage, "") }, want}
	}
	elect := func(node uint64, unclean bool, want string) step {
		return step{func(t *testing.T, n *memory.Node) {
			g, err := Group(n.View(), "g")
			if err != nil {
				t.Fatal(err)
			}
			cmd := electChange(g.Version, node)
			cmd.GetElect().Unclean = unclean
			if _, err := change(t, n, cmd); err != nil {
				t.Fatal(err)
			}
		}, want}
	}
	for name, tc := range map[string]struct {
		version uint32
		inSync  []uint64
		steps   []step
	}{
		"the writer": {3, []uint64{1}, []step{
			on(1, "new", "1 writes, in sync:, with storage 0: 1"), on(1, "newer", "1 writes, in sync:, with storage 0: 1"),
			on(1, "s1", "1 writes, in sync: 1"), on(1, "new", "1 writes, in sync:, with storage 0: 1"), on(1, "s1", "1 writes, in sync: 1"),
		}},
		"a follower": {3, []uint64{1, 2}, []step{
			on(2, "new", "1 writes, in sync: 1"), on(2, "s2", "1 writes, in sync: 1"),
		}},
		"the writer, and a follower": {3, []uint64{1, 2}, []step{
			on(1, "new", "1 writes, in sync: 2, with storage 0: 1"), on(2, "new", "1 writes, in sync:, with storage 0: 1"),
			on(2, "s2", "1 writes, in sync:, with storage 0: 1"), on(1, "s1", "1 writes, in sync: 1"),
		}},
		"the writer before the last election": {3, []uint64{1, 2}, []step{
			on(1, "new", "1 writes, in sync: 2, with storage 0: 1"), elect(2, false, "2 writes, in sync: 2"), on(1, "s1", "2 writes, in sync: 2"),
			on(2, "new", "2 writes, in sync:, with storage 0: 2"), on(1, "new", "2 writes, in sync:, with storage 0: 2"),
			on(1, "s1", "2 writes, in sync:, with storage 0: 2"), on(2, "s2", "2 writes, in sync: 2"),
		}},
		"the writer, elected on other storage": {3, []uint64{1}, []step{
			on(1, "new", "1 writes, in sync:, with storage 0: 1"), elect(1, true, "1 writes, in sync: 1"),
			on(1, "s1", "1 writes, in sync:, with storage 1: 1"), on(1, "new", "1 writes, in sync: 1"),
		}},
		"the writer after it left the group": {3, []uint64{1}, []step{
			on(1, "new", "1 writes, in sync:, with storage 0: 1"), leave(1, "new", "1 writes, in sync:"),
			on(1, "new", "1 writes, in sync:"), on(1, "s1", "1 writes, in sync:"),
		}},
		"the writer, beside members of version 2": {2, []uint64{1}, []step{
			on(1, "new", "1 writes, in sync:"), on(1, "s1", "1 writes, in sync:"),
		}},
	} {
		t.Run(name, func(t *testing.T) {
			n := memory.NewAt(tc.version, NewApplier())
			writer := join(t, n, 1, "s1", "g")
			join(t, n, 2, "s2", "g")
			if _, err := change(t, n, electChange(2, 1)); err != nil {
				t.Fatal(err)
			}
			if _, err := change(t, n, inSyncChange(3, writer.Incarnation, tc.inSync...)); err != nil {
				t.Fatal(err)
			}
			for i, s := range tc.steps {
				s.do(t, n)
				if got := inSyncIn(t, n.View()); got != s.want {
					t.Fatalf("step %d: %s; want %s", i, got, s.want)
				}
			}
		})
	}
}
