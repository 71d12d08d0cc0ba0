package heartbeat

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/metasrv/metasrv"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/raftfsm/memory"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// droppedTables is a cluster whose dropped tables have a deleted replica on each node. It is also
// its own Rules.
type droppedTables struct {
	*cluster
	fakeRules
	tables      int
	sessions    []*Session
	sequence    uint64
	comparisons int
}

func newDroppedTables(t *testing.T, version uint32, nodes, tables int) *droppedTables {
	t.Helper()
	d := &droppedTables{cluster: newCluster(t), tables: tables}
	d.Node = memory.NewAt(version, NewApplier(), d.confirmer)
	d.SetTerm(1)
	d.dispatcher = NewDispatcher(d.tracker, d, d, d)
	for range nodes {
		d.sessions = append(d.sessions, d.session(t))
	}
	go d.dispatcher.ConfirmDrops(t.Context(), d, d.logger)
	synctest.Wait()
	return d
}

func (d *droppedTables) Placements(v state.View, f func(Placement)) error {
	for table := range d.tables {
		if err := d.PlacementsOf(v, metasrv.TableID(table), f); err != nil {
			return err
		}
	}
	return nil
}

func (d *droppedTables) PlacementsOf(_ state.View, table metasrv.TableID, f func(Placement)) error {
	for i := range d.sessions {
		f(Placement{Table: table, Node: metasrv.NodeID(i + 1)})
	}
	return nil
}

func (d *droppedTables) Agree(v state.View, r Reporter, table metasrv.TableID, _ []RegionReport) (ComparisonResult, error) {
	d.comparisons++
	if _, done := v.Get("table/confirmed"); done {
		return ComparisonResult{}, nil
	}
	return ComparisonResult{Gone: []*storagepb.DroppedReplica{{RegionId: uint64(metasrv.NewRegionID(table, 0)), ReplicaId: uint64(r.Node)}}}, nil
}

// beat sends a heartbeat from each of the first nodes.
func (d *droppedTables) beat(t *testing.T, nodes int) {
	t.Helper()
	d.sequence++
	for i, s := range d.sessions[:nodes] {
		req := firstBeat(uint64(i+1), 1)
		req.Sequence = d.sequence
		mustBeat(t, s, req)
		synctest.Wait()
	}
}

// want checks how many routes the applied batches have rewritten, and how many replicas they have
// confirmed.
func (d *droppedTables) want(t *testing.T, wantRewrites, wantReplicas int) {
	t.Helper()
	synctest.Wait()
	d.mu.Lock() // orders these reads before later proposals
	defer d.mu.Unlock()
	rewrites, replicas := 0, 0
	for _, cmd := range d.confirmer.applied {
		tables := map[uint64]bool{}
		for _, node := range cmd.Nodes {
			if want := d.sessions[node.NodeId-1].record.Incarnation; node.Incarnation != want {
				t.Errorf("node %d confirmed with incarnation %d, want %d", node.NodeId, node.Incarnation, want)
			}
			for _, r := range node.Replicas {
				tables[r.RegionId] = true
				replicas++
			}
		}
		if len(tables) > maxDropTables || (len(tables)-1)*len(d.sessions) >= maxDropReplicas {
			t.Errorf("a command has %d tables", len(tables))
		}
		rewrites += len(tables)
	}
	if rewrites != wantRewrites || replicas != wantReplicas {
		t.Fatalf("%d rewrites for %d replicas, want %d for %d", rewrites, replicas, wantRewrites, wantReplicas)
	}
}

func TestDropQueueRewritesEachRouteOnce(t *testing.T) {
	const tables = 80
	for _, nodes := range []int{3, 200} {
		synctest.Test(t, func(t *testing.T) {
			d := newDroppedTables(t, BatchedDropsMinVersion, nodes, tables)
			commit := make(chan struct{})
			d.propose = func(p state.Proposal) error {
				if p.Kind == storagepb.CommandKind_COMMAND_KIND_CONFIRM_DROPPED {
					<-commit
				}
				return nil
			}
			for range 3 { // heartbeats are answered while the command is stuck
				d.beat(t, nodes)
			}
			if d.comparisons != nodes*tables {
				t.Errorf("%d comparisons, want %d", d.comparisons, nodes*tables)
			}
			close(commit)
			d.want(t, tables, nodes*tables)
		})
	}
}

func TestDropQueueStopsWaitingForSilentNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := newDroppedTables(t, BatchedDropsMinVersion, 3, 1)
		d.beat(t, 2)
		d.want(t, 0, 0)
		time.Sleep(3 * dropWaitPerNode)
		d.want(t, 1, 2)
	})
}

func TestDropQueueRepeatsRefusedCommand(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := newDroppedTables(t, BatchedDropsMinVersion, 3, 1)
		d.SetTerm(2)
		d.beat(t, 3)
		d.want(t, 0, 0)
		d.SetTerm(1)
		d.beat(t, 3)
		d.want(t, 1, 3)
	})
}

func TestDropQueueIsUnusedInOlderClusters(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := newDroppedTables(t, BatchedDropsMinVersion-1, 3, 1)
		d.beat(t, 1)
		if applied := d.confirmer.applied; len(applied) != 1 || applied[0].NodeId != 1 || len(applied[0].Nodes) > 0 {
			t.Errorf("applied %v, want a command of node 1", applied)
		}
	})
}
