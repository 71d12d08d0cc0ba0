package main

import (
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"

	"github.com/metasrv/metasrv/examples/tsdb/internal/local"
)

// TestQueue checks that each refill has every kind of fault. A fault that was not possible must
// come first after the next refill.
func TestQueue(t *testing.T) {
	l := &faultLane{faults: []fault{{name: "often", weight: 3}, {name: "rare", weight: 1}}, random: rand.New(rand.NewPCG(1, 1))}
	count := map[string]int{}
	for range 4 {
		count[l.next().name]++
	}
	if count["often"] != 3 || count["rare"] != 1 {
		t.Errorf("a queue has %v", count)
	}
	l.requeue(l.faults[1])
	l.requeue(l.faults[1])
	if first := l.next().name; first != "rare" || len(l.queue) != 4 {
		t.Errorf("after a fault that could not be made come %s and %d others, want rare and 4", first, len(l.queue))
	}
}

// TestSurvives checks which copies count as complete. The replica must be in sync and have every
// acknowledged write. It must also be on the disk of a datanode that will return.
func TestSurvives(t *testing.T) {
	dir := t.TempDir()
	c := &chaosRun{journalIndex: newJournalIndex(), cluster: &local.Cluster{Dir: dir, Datanodes: []*local.Datanode{{ID: 1}, {ID: 2}, {ID: 3}}}}
	f := &faultInjector{chaosRun: c}
	for name, text := range map[string]string{
		"journal-1": "ack 4294967296 11 2 7 1 aa\nack 4294967296 11 2 8 1 bb\nack 4294967296 11 2 9 1",
		"journal-2": "store 4294967296 12 2 8 1\n",
		"journal-3": "store 4294967296 13 2 7 1\n",
	} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	for _, file := range []string{"datanode-1/region-1-0-11.db", "datanode-2/region-1-0-12.db", "datanode-3/region-1-0-13.db"} {
		path := filepath.Join(dir, file)
		if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, nil, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := c.readJournals(); err != nil {
		t.Fatal(err)
	}
	region := func(inSync ...uint64) *metasrvpb.RegionInfo {
		r := &metasrvpb.RegionInfo{RegionId: 1 << 32, LeaderEpoch: 2}
		for _, node := range inSync {
			r.Replicas = append(r.Replicas, &metasrvpb.Replica{ReplicaId: 10 + node, Peer: &metasrvpb.Peer{Id: node}, InSync: true})
		}
		return r
	}
	for _, c := range []struct {
		name   string
		region *metasrvpb.RegionInfo
		away   uint64
		want   bool
	}{
		{"the leader goes, a follower has everything", region(1, 2), 1, true},
		{"the leader goes, the other follower lacks a write", region(1, 3), 1, false},
		{"the leader goes, nobody else is in sync", region(1), 1, false},
		{"a follower goes", region(1, 2), 2, true},
	} {
		if got := f.hasCompleteReplica(nil, c.region, map[uint64]bool{c.away: true}); got != c.want {
			t.Errorf("%s: survives is %t", c.name, got)
		}
	}
	later := region(3)
	later.LeaderEpoch++
	if f.hasCompleteReplica(region(1, 2), later, map[uint64]bool{3: true}) {
		t.Error("replicas count that were moved away")
	}
	later.Replicas = append(later.Replicas, &metasrvpb.Replica{ReplicaId: 12, Peer: &metasrvpb.Peer{Id: 2}})
	if !f.hasCompleteReplica(region(1, 2), later, map[uint64]bool{3: true}) {
		t.Error("a replica doesn't count that an election has taken out of the in-sync set")
	}
	if err := os.Remove(filepath.Join(dir, "datanode-2/region-1-0-12.db")); err != nil {
		t.Fatal(err)
	}
	if f.hasCompleteReplica(nil, region(1, 2), map[uint64]bool{1: true}) {
		t.Error("a replica counts whose file is gone")
	}
}

// TestMembersAreSpared checks that a run with -balance disturbs the metasrv leader in every third
// round only, and datanodes in each. Other runs disturb both in each round.
func TestMembersAreSpared(t *testing.T) {
	for _, balance := range []bool{false, true} {
		f := newFaultInjector(&chaosRun{config: config{balance: balance}})
		for round := range 6 {
			for _, l := range f.lanes {
				for _, fault := range l.faults {
					takesLeader := l.name == "member" || fault.name == "metasrv leader dies with a datanode" || fault.name == "metasrv leader dies in a change of a table"
					if got, want := f.shouldSkipMemberFault(round, l, fault), balance && takesLeader && round%3 > 0; got != want {
						t.Errorf("balance %t, round %d: %q is left out: %t, want %t", balance, round, fault.name, got, want)
					}
				}
			}
		}
	}
}
