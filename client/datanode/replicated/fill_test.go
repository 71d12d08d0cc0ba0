package replicated

import (
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client/datanode"
	"github.com/metasrv/metasrv/client/frontend"
	"github.com/metasrv/metasrv/internal/seed"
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
		t.Run(fmt.Sprint("SEED=", n), func(t *testing.T) { runFillModel(t, rand.New(rand.NewPCG(n, 0))) })
	}
}

// runFillModel fills a target from two followers, whose leaders change and have different clocks.
func runFillModel(t *testing.T, random *rand.Rand) {
	must := (&cluster{t: t}).must
	s := &service{newMachine: func(datanode.ReplicaInfo) StateMachine { return counters{} }}
	open := func(dir string, create bool) *replica {
		r, err := s.openReplica(datanode.ReplicaInfo{Dir: dir, New: create})
		must(err)
		t.Cleanup(func() { r.Close() })
		return r
	}
	// follow replaces the entries of r after previous.
	follow := func(r *replica, previous, epoch, committed uint64, entries ...*datanodepb.Entry) {
		at, _, err := r.log.read(previous, 0, 0)
		_, failed := r.append(&datanodepb.AppendRequest{
			Route: &datanode.Route{LeaderEpoch: epoch}, PreviousEpoch: at.Epoch, PreviousSequence: at.Seq, Entries: entries, Complete: true, CommittedSequence: committed,
		})
		must(errors.Join(err, failed))
		r.compactor.Wait()
	}
	keys, err := partition.NewKeys(&metasrvpb.RegionKeys{Columns: []string{"key"}, Modulus: 2}, frontend.KeyValueTable("t", 1, 1).Schema)
	must(err)
	target, sources := open(t.TempDir(), true), []datanode.Replica{open(t.TempDir(), true), open(t.TempDir(), true)}
	logs, epoch := make([][]*datanodepb.Entry, 2), uint64(2)
	for step := range 50 {
		i := random.IntN(2)
		source := sources[i].(*replica)
		if random.IntN(4) == 0 {
			logs[i], epoch = logs[i][:max(int(source.applied.Seq), len(logs[i])-2)], epoch+1
		}
		entry := &datanodepb.Entry{Epoch: epoch, Key: fmt.Append(nil, i, random.IntN(6)), WriteId: fmt.Append(nil, step), TimeMs: int64(i) * time.Hour.Milliseconds()}
		follow(source, uint64(len(logs[i])), epoch, uint64(random.IntN(len(logs[i])+1)), entry)
		if logs[i] = append(logs[i], entry); random.IntN(3) == 0 || step == 49 {
			must(errors.Join(target.Fill(t.Context(), sources, keys), target.Close()))
			target = open(target.info.Dir, false)
			if ends, err := target.Filled(); !slices.Equal(ends, []datanode.Position{sources[0].LogEnd(), sources[1].LogEnd()}) {
				t.Fatalf("step %d: filled up to %v, %v", step, ends, err)
			}
		}
	}
	gone := random.IntN(2)
	must(errors.Join(sources[gone].Drop(), os.RemoveAll(sources[gone].(*replica).info.Dir)))
	sources[gone] = nil
	must(errors.Join(target.FinishFill(t.Context(), sources, keys), target.Close()))
	target = open(target.info.Dir, false)

	want, entries := counters{"new": 1}, []*datanodepb.Entry{{Epoch: 2, Key: []byte("new"), WriteId: []byte("new")}}
	for _, e := range slices.Concat(logs...) {
		if ok, _ := keys.Contains(partition.Bytes(e.Key)); ok {
			want[string(e.Key)]++
			entries = append(entries, &datanodepb.Entry{Epoch: 2, Key: e.Key, WriteId: e.WriteId}) // a retry
		}
	}
	follow(target, 1, 2, 99, entries...)
	if got := target.machine.(counters); !maps.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
	follow(target, target.LogEnd().Seq, 2, 99, &datanodepb.Entry{Epoch: 2, WriteId: []byte("late"), TimeMs: writeIDLifetime.Milliseconds() + 1})
	if len(target.writesByID) != 1 {
		t.Errorf("write ids have not expired: %v", target.writes)
	}
}

func TestSplitAndMergeUnderLoad(t *testing.T) {
	simulate(t, 1, func(t *testing.T, c *cluster) {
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
		await := func(p *metasrvpb.Procedure, err error) {
			c.must(err)
			c.must(c.Metasrv().AwaitProcedure(t.Context(), p))
		}
		slowest := c.underLoad(100*time.Millisecond, func() {
			await(c.Metasrv().SplitRegion(t.Context(), regions(1)[0]))
			await(c.Metasrv().MergeRegions(t.Context(), regions(2)[0], 0))
			regions(1)
		})
		if slowest >= time.Second {
			t.Errorf("a write took %s of simulated time", slowest)
		}
	})
}

func TestSplitNeedsASplitter(t *testing.T) {
	repartition := metasrvpb.AbilitiesOf(metasrvpb.Ability_ABILITY_REPARTITION)
	if missingAbilities[*columnCounts]()&repartition == 0 || missingAbilities[counters]()&repartition != 0 {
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
	must := (&cluster{t: t}).must
	s := &service{newMachine: func(datanode.ReplicaInfo) StateMachine { return &mergingCounts{} }}
	open := func(entries ...*datanodepb.Entry) *replica {
		r, err := s.openReplica(datanode.ReplicaInfo{Dir: t.TempDir(), New: true})
		must(err)
		t.Cleanup(func() { r.Close() })
		must(r.log.replaceAfter(r.LogEnd(), entries))
		return r
	}
	source := func(version uint64, columns ...*metasrvpb.Column) *replica {
		return open(&datanodepb.Entry{Schema: &metasrvpb.TableSchema{Version: version, Columns: columns}}, &datanodepb.Entry{Value: []byte("b")})
	}
	a, b, c := &metasrvpb.Column{Id: 1, Name: "a"}, &metasrvpb.Column{Id: 2, Name: "b"}, &metasrvpb.Column{Id: 3, Name: "c"}
	target, sources := open(), []datanode.Replica{source(3, b, c), source(2, a, b)}
	keys, err := partition.NewKeys(&metasrvpb.RegionKeys{Columns: []string{"key"}, Modulus: 1}, frontend.KeyValueTable("t", 1, 1).Schema)
	must(errors.Join(err, target.Fill(t.Context(), sources, keys), target.FinishFill(t.Context(), sources, keys), target.loadSnapshot()))
	if got := target.machine.(*mergingCounts).Counts; !slices.Equal(got, []int{2, 0}) || target.schema.Load().GetVersion() != 3 {
		t.Errorf("got %v under %v", got, target.schema.Load())
	}
}
