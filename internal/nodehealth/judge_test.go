package nodehealth

import (
	"maps"
	"testing"
	"time"

	"github.com/metasrv/metasrv"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// fleet feeds a Registry with one heartbeat a second from each of the nodes 1 to n.
type fleet struct {
	*Registry
	now       time.Time
	nodes     map[metasrv.NodeID]*Node
	frontends []*metasrvpb.ReportFailuresRequest
}

func newFleet(n metasrv.NodeID) *fleet {
	f := &fleet{now: time.Unix(1000, 0), nodes: map[metasrv.NodeID]*Node{}}
	f.Registry = NewRegistry(f.now, func() time.Duration { return time.Second })
	for id := range n {
		f.nodes[id+1] = &Node{Incarnation: 1, Report: &metasrvpb.HealthReport{SyncTimeUs: 2000, Pings: true, IdleMs: 60_000}}
	}
	f.run(5)
	return f
}

func (f *fleet) run(seconds int) {
	for range seconds {
		f.now = f.now.Add(time.Second)
		for id, n := range f.nodes {
			n.ReportedAt = f.now
			f.RecordNode(id, *n)
		}
		for _, report := range f.frontends {
			f.RecordFrontend(report, f.now)
		}
		f.Update(f.now, false)
	}
}

func (f *fleet) suspects() map[metasrv.NodeID]Cause {
	found := map[metasrv.NodeID]Cause{}
	for _, finding := range f.Verdict().Findings {
		if finding.Suspect {
			found[finding.Node] = finding.Cause
		}
	}
	return found
}

// change is a part of a situation.
type change func(*fleet)

func on(edit func(*Node), ids ...metasrv.NodeID) change {
	return func(f *fleet) {
		for _, id := range ids {
			edit(f.nodes[id])
		}
	}
}

func slow(n *Node)       { n.Report.SyncTimeUs = 150_000 }
func busy(n *Node)       { n.WriteLoad = 50_000 }
func overloaded(n *Node) { n.Report.Overloaded = true }
func serving(n *Node)    { n.Report.IdleMs = 10 }
func copying(n *Node)    { n.Report.Copying = true }
func drained(n *Node)    { n.Drained = true }

func wait(f *fleet) { f.run(30) }

func storage(kind metasrvpb.StorageFault_Kind, region, ms uint64) func(*Node) {
	return func(n *Node) {
		n.Report.StorageFaults = []*metasrvpb.StorageFault{{Kind: kind, RegionId: region, ReplicaId: region, DurationMs: ms}}
	}
}

func unreachable(ids []uint64) (peers []*metasrvpb.UnreachablePeer) {
	for _, id := range ids {
		peers = append(peers, &metasrvpb.UnreachablePeer{NodeId: id, DurationMs: 5000})
	}
	return peers
}

func misses(ids ...uint64) func(*Node) {
	return func(n *Node) { n.Report.UnreachablePeers = unreachable(ids) }
}

func frontendMisses(name string, ids ...uint64) change {
	return func(f *fleet) {
		f.frontends = append(f.frontends, &metasrvpb.ReportFailuresRequest{Frontend: name, UnreachablePeers: unreachable(ids)})
	}
}

func silent(id metasrv.NodeID) change { return func(f *fleet) { delete(f.nodes, id) } }

func restarts(times int, orderly bool) change {
	return func(f *fleet) {
		for range times {
			f.nodes[1].Stopping = orderly
			f.run(2)
			f.nodes[1].Incarnation++
		}
	}
}

func TestJudge(t *testing.T) {
	type causes = map[metasrv.NodeID]Cause
	hangs, fails := storage(metasrvpb.StorageFault_KIND_HANGS, 0, 6000), storage(metasrvpb.StorageFault_KIND_FAILS, 0, 0)
	slowReplica := func(ms uint64) func(*Node) { return storage(metasrvpb.StorageFault_KIND_SLOW, 7, ms) }
	for _, test := range []struct {
		name    string
		nodes   metasrv.NodeID
		changes []change
		want    causes
	}{
		{"one slow disk", 3, []change{on(slow, 1)}, causes{1: StorageSlow}},
		{"one slow disk of two", 2, []change{on(slow, 1)}, causes{1: StorageSlow}},
		{"one fast disk", 3, []change{on(slow, 1, 2)}, nil},
		{"only the busy disks are slow", 9, []change{on(slow, 1, 2), on(busy, 1, 2)}, nil},
		{"one of the busy disks is slow", 9, []change{on(slow, 1), on(busy, 1, 2)}, causes{1: StorageSlow}},
		{"a process lacks processor time", 3, []change{on(slow, 1), on(overloaded, 1)}, nil},
		{"one slow replica", 3, []change{on(slowReplica(900), 1), on(slowReplica(60), 2)}, causes{1: StorageSlow}},
		{"large writes", 3, []change{on(slowReplica(900), 1), on(slowReplica(200), 2)}, nil},
		{"most disks hang", 3, []change{on(hangs, 1, 2)}, nil},
		{"most disks fail", 3, []change{on(fails, 1, 2)}, causes{1: StorageFails, 2: StorageFails}},
		{"half, the worst first", 5, []change{on(slow, 1), on(hangs, 2, 3)}, causes{2: StorageHangs, 3: StorageHangs}},
		{"a closed port beside a slow disk", 3, []change{on(slow, 2), wait, on(misses(1), 2, 3), wait}, causes{1: Unreachable}},
		{"a closed port beside an old hang", 3, []change{on(hangs, 2), wait, on(misses(1), 2, 3), wait}, causes{1: Unreachable}},
		{"a hang beside a drained one", 3, []change{on(hangs, 1, 2), on(drained, 2)}, causes{1: StorageHangs, 2: StorageHangs}},
		{"a copy slows its target", 3, []change{on(slow, 1), on(copying, 1)}, nil},
		{"a port that only frontends reach", 3, []change{on(misses(1), 2, 3), on(serving, 1)}, causes{1: CutOff}},
		{"a closed port", 3, []change{on(misses(1), 2, 3)}, causes{1: Unreachable}},
		{"a closed port on one of two", 2, []change{on(misses(1), 2), frontendMisses("a", 1)}, causes{1: Unreachable}},
		{"no outgoing calls", 3, []change{on(misses(2, 3), 1)}, causes{1: CutOff}},
		{"an isolated node", 3, []change{on(misses(2, 3), 1), on(misses(1), 2, 3)}, causes{1: Unreachable}},
		{"an isolated zone", 6, []change{on(misses(3, 4, 5, 6), 1, 2), on(misses(1, 2), 3, 4, 5, 6)}, causes{1: Unreachable, 2: Unreachable}},
		{"one link", 3, []change{on(misses(2), 1), on(misses(1), 2)}, nil},
		{"all links", 3, []change{on(misses(1, 2, 3), 1, 2, 3)}, nil},
		{"one witness repeats itself", 3, []change{on(misses(2, 2, 99), 1)}, nil},
		{"two dead peers", 5, []change{silent(2), silent(3), on(misses(2, 3), 1)}, nil},
		{"one frontend", 3, []change{frontendMisses("a", 1), frontendMisses("a", 1)}, nil},
		{"all frontends", 3, []change{frontendMisses("a", 1), frontendMisses("b", 1)}, causes{1: Unreachable}},
		{"some frontends", 3, []change{frontendMisses("a", 1), frontendMisses("b", 1), on(serving, 1)}, nil},
		{"three crashes", 3, []change{restarts(3, false)}, causes{1: CrashLoop}},
		{"two crashes", 3, []change{restarts(2, false)}, nil},
		{"orderly restarts", 3, []change{restarts(5, true)}, nil},
	} {
		f, got := newFleet(test.nodes), causes{}
		for _, c := range test.changes {
			c(f)
		}
		for range 30 {
			f.run(1)
			maps.Copy(got, f.suspects())
		}
		if !maps.Equal(got, test.want) {
			t.Errorf("%s: suspects %v, want %v", test.name, got, test.want)
		}
	}
}

func TestProbationDoublesWithEachRelapse(t *testing.T) {
	f := newFleet(3)
	relapse := func() (seconds int) {
		storage(metasrvpb.StorageFault_KIND_FAILS, 0, 0)(f.nodes[1])
		f.run(1)
		f.nodes[1].Report.StorageFaults = nil
		for f.run(3); f.Verdict().OnProbation(Party{Node: 1}, f.now); seconds++ {
			f.run(1)
		}
		return seconds
	}
	for _, want := range []int{30, 60, 120, 240, 480, 960, 960} {
		if got := relapse(); got != want {
			t.Fatalf("a probation of %d s, want %d s", got, want)
		}
	}
	f.run(1000)
	if got := relapse(); got != 30 {
		t.Errorf("a probation of %d s after a long time without faults", got)
	}
}

func TestEachNodeHasUpToFourWitnesses(t *testing.T) {
	for n := range 9 {
		f, witnesses := newFleet(metasrv.NodeID(n)), map[uint64]int{}
		for id := range f.nodes {
			for _, peer := range f.Advice(id).GetPingPeers() {
				witnesses[peer.GetId()]++
			}
		}
		for id := range f.nodes {
			if witnesses[uint64(id)] != min(n-1, 4) {
				t.Errorf("node %d of %d has %d witnesses", id, n, witnesses[uint64(id)])
			}
		}
	}
}

func BenchmarkUpdateOf5000Nodes(b *testing.B) {
	f := newFleet(5000)
	slow(f.nodes[1])
	f.run(1)
	for b.Loop() {
		f.Update(f.now, false)
	}
}
