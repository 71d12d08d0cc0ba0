package replicated

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client/datanode"
	"github.com/metasrv/metasrv/client/datanode/internal/writeids"
	"github.com/metasrv/metasrv/internal/devtools/seed"
	datanodepb "github.com/metasrv/metasrv/proto/metasrv/datanode/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/router/partition"
)

func (c counters) CopyKeys(from StateMachine, keep func(string) bool) error {
	for key, n := range from.(counters) {
		if keep(key) {
			c[key] = n
		}
	}
	return nil
}

func TestFillAgainstAModel(t *testing.T) {
	first, runs := seed.Base(t), uint64(8)
	if n, ok := seed.ToReplay(t); ok {
		first, runs = n, 1
	}
	for n := first; n < first+runs; n++ {
		for name, p := range map[string]program{"memory": countersProgram(1), "disk": fileEngineProgram()} {
			t.Run(fmt.Sprint(name, " SEED=", n), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) { runFillModel(t, newLocalNode(t, p), rand.New(rand.NewPCG(n, 0))) })
			})
		}
	}
}

// runFillModel fills a target from two followers, whose leaders change and have different clocks.
func runFillModel(t *testing.T, n *localNode, random *rand.Rand) {
	must, follow, keys := n.must, n.follow, hashKeys(t, 2)
	target, sources := n.replica(1), []datanode.Replica{n.replica(2), n.replica(3)}
	restart := func() {
		n.restart()
		target, sources = n.replica(1), []datanode.Replica{n.replica(2), n.replica(3)}
	}
	committed := make([]int, 2)
	logs, epoch := make([][]*datanodepb.Entry, 2), uint64(2)
	for step := range 50 {
		i := random.IntN(2)
		source := sources[i].(*replica)
		if random.IntN(4) == 0 {
			logs[i], epoch = logs[i][:max(committed[i], len(logs[i])-2)], epoch+1
		}
		entry := &datanodepb.Entry{Epoch: epoch, Key: fmt.Append(nil, i, random.IntN(6)), WriteId: fmt.Append(nil, step), TimeMs: int64(i) * time.Hour.Milliseconds()}
		committed[i] = max(committed[i], random.IntN(len(logs[i])+2))
		follow(source, uint64(len(logs[i])), epoch, uint64(committed[i]), entry)
		logs[i] = append(logs[i], entry)
		if random.IntN(12) == 0 {
			restart()
		}
		if random.IntN(2) == 0 && step < 49 {
			continue
		}
		must(target.Fill(t.Context(), sources, keys))
		if random.IntN(4) == 0 || step == 49 {
			must(target.PrepareSwitch(t.Context(), sources, keys))
		}
		if ends, err := target.Filled(); !slices.Equal(ends, []datanode.Position{sources[0].LogEnd(), sources[1].LogEnd()}) {
			t.Fatalf("step %d: filled up to %v, %v", step, ends, err)
		}
	}
	restart()
	must(target.FinishFill(t.Context(), make([]datanode.Replica, 2), keys)) // the sources may be gone
	restart()

	want, entries := counters{"new": 1}, []*datanodepb.Entry{{Epoch: 2, Key: []byte("new"), WriteId: []byte("new")}}
	for _, e := range slices.Concat(logs...) {
		if ok, _ := keys.Contains(partition.Bytes(e.Key)); ok {
			want[string(e.Key)]++
			entries = append(entries, &datanodepb.Entry{Epoch: 2, Key: e.Key, WriteId: e.WriteId}) // a retry
		}
	}
	follow(target, 1, 2, 99, entries...)
	n.wantCounts(target, want)
	follow(target, target.LogEnd().Seq, 2, 99, &datanodepb.Entry{Epoch: 2, WriteId: []byte("late"), TimeMs: writeids.Lifetime.Milliseconds() + 1})
	if ids := target.progress.ids.Bytes(); ids > 20 {
		t.Errorf("write ids have not expired: %d bytes", ids)
	}
}

func TestSplitAndMergeUnderLoad(t *testing.T) {
	simulateBothKinds(t, 1, func(t *testing.T, c *cluster) {
		regions := func(want int) (ids []metasrv.RegionID) {
			c.awaitInSync()
			resp, err := c.Metasrv().Cluster().ListRegions(t.Context(), &metasrvpb.ListRegionsRequest{})
			for _, r := range resp.GetRegions() {
				ids = append(ids, metasrv.RegionID(r.GetRegionId()))
			}
			if len(ids) != want {
				t.Fatalf("regions %v (%v), want %d", ids, err, want)
			}
			return ids
		}
		slowest := c.underLoad(100*time.Millisecond, func() {
			c.await(c.Metasrv().SplitRegion(t.Context(), regions(1)[0]))
			c.await(c.Metasrv().MergeRegions(t.Context(), regions(2)[0], 0))
			regions(1)
		})
		if slowest >= time.Second {
			t.Errorf("a write took %s of simulated time", slowest)
		}
	})
}

func TestSplitNeedsASplitter(t *testing.T) {
	repartition := metasrvpb.AbilitiesOf(metasrvpb.Ability_ABILITY_REPARTITION)
	if memoryProgram[*columnCounts](0, nil).missingAbilities()&repartition == 0 || countersProgram(0).missingAbilities()&repartition != 0 {
		t.Error("exactly a Splitter must have the ability")
	}
}

// mergingCounts adds the counts of its sources, by the positions of their columns.
type mergingCounts struct{ columnCounts }

func (c *mergingCounts) CopyKeys(from StateMachine, _ func(string) bool) error {
	for i, n := range from.(*mergingCounts).Counts {
		c.Counts[i] += n
	}
	return nil
}

func TestMergeOfTwoSchemas(t *testing.T) {
	n := newLocalNode(t, memoryProgram(1, func(datanode.ReplicaInfo) *mergingCounts { return &mergingCounts{} }))
	source := func(version uint64, columns ...*metasrvpb.Column) *replica {
		r := n.replica(metasrv.ReplicaID(version))
		n.follow(r, 0, 0, 2, &datanodepb.Entry{Schema: &metasrvpb.TableSchema{Version: version, Columns: columns}}, &datanodepb.Entry{Value: []byte("b")})
		return r
	}
	a, b, c := &metasrvpb.Column{Id: 1, Name: "a"}, &metasrvpb.Column{Id: 2, Name: "b"}, &metasrvpb.Column{Id: 3, Name: "c"}
	target, sources, keys := n.replica(1), []datanode.Replica{source(3, b, c), source(2, a, b)}, hashKeys(t, 1)
	n.must(errors.Join(target.Fill(t.Context(), sources, keys), target.FinishFill(t.Context(), sources, keys)))
	n.restart()
	machine := n.replica(1).backend.(*memoryBackend)
	if got := machine.StateMachine.(*mergingCounts).Counts; !slices.Equal(got, []int{2, 0}) || machine.schema.GetVersion() != 3 {
		t.Errorf("got %v under %v", got, machine.schema)
	}
}

// watchedCounters calls beforeSnapshot in each Snapshot.
type watchedCounters struct {
	counters
	beforeSnapshot func()
}

func (c watchedCounters) CopyKeys(from StateMachine, keep func(string) bool) error {
	return c.counters.CopyKeys(from.(watchedCounters).counters, keep)
}

func (c watchedCounters) Snapshot(w io.Writer) error {
	c.beforeSnapshot()
	return c.counters.Snapshot(w)
}

// A goroutine that waits for a mutex also stops simulated time, so a slow sync would never end.
func TestNoStateIsLockedWhileATargetIsSaved(t *testing.T) {
	var watched []*replica
	snapshots := 0
	wantUnlocked := func() {
		for _, r := range watched {
			snapshots++
			if !r.mu.TryLock() {
				t.Errorf("the replica in %s is locked", r.info.Dir)
				continue
			}
			r.mu.Unlock()
		}
	}
	n := newLocalNode(t, memoryProgram(1<<20, func(datanode.ReplicaInfo) watchedCounters { return watchedCounters{counters{}, wantUnlocked} }))
	target, source := n.replica(1), n.replica(2)
	n.follow(source, 0, 1, 3, increments(1, 3)...)
	sources, keys := []datanode.Replica{source}, hashKeys(t, 1)
	watched = []*replica{target, source}
	n.must(target.Fill(t.Context(), sources, keys))
	n.must(target.PrepareSwitch(t.Context(), sources, keys))
	watched = nil
	if snapshots == 0 {
		t.Error("the target has saved no snapshot")
	}
}

func TestFailedCopyRollsTheSplitBack(t *testing.T) {
	simulateBothKinds(t, 1, func(t *testing.T, c *cluster) {
		c.count(1, nil)
		_, followers := c.rolesOfFirstRegion()
		followers[0].faults.set("Load", func() error { return errors.New("no room") })
		slowest := c.underLoad(300*time.Millisecond, func() {
			p, err := c.Metasrv().SplitRegion(t.Context(), c.firstRegion("t"))
			if err = cmp.Or(err, c.Metasrv().AwaitProcedure(t.Context(), p)); !strings.Contains(fmt.Sprint(err), "no room") {
				t.Errorf("the split has ended with %v", err)
			}
			followers[0].faults.set("Load", nil)
			c.await(c.Metasrv().SplitRegion(t.Context(), c.firstRegion("t")))
		})
		if got := c.count(1, nil); got != "2" || slowest > 2*time.Second {
			t.Errorf("the count is %s, and a write took %s", got, slowest)
		}
	})
}
