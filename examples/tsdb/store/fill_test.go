package store_test

import (
	"errors"
	"fmt"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/metasrv/metasrv"
	tsdbpb "github.com/metasrv/metasrv/examples/tsdb/proto/tsdb/v1"
	"github.com/metasrv/metasrv/examples/tsdb/store"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/router/partition"
)

// filling is a store with sources, and a target for their rows with t < 3.
type filling struct {
	t           *testing.T
	store       *store.Store
	keys        *partition.Keys
	sourceCount int
}

func startFilling(t *testing.T, schema *metasrvpb.TableSchema, sources int, role metasrvpb.ReplicaRole) *filling {
	keys, err := partition.NewKeys(&metasrvpb.RegionKeys{
		Columns: []string{"t"}, Upper: &metasrvpb.RangeBound{Values: []*metasrvpb.Value{partition.Timestamp(3).Proto()}},
	}, schema)
	f := &filling{t: t, store: open(t, t.TempDir()), keys: keys, sourceCount: sources}
	f.must(err)
	for i := range sources {
		f.setLineage(f.create(i, schema, role), &metasrvpb.Lineage{Targets: []*metasrvpb.TargetRegion{{}}})
	}
	return f
}

func (f *filling) must(err error) {
	f.t.Helper()
	if err != nil {
		f.t.Fatal(err)
	}
}

func (f *filling) create(i int, schema *metasrvpb.TableSchema, role metasrvpb.ReplicaRole) *store.Replica {
	d := definition(schema)
	d.Role, d.Route.RegionId = role, uint64(region)+uint64(i)
	return create(f.t, f.store, d)
}

func (f *filling) createTarget() {
	f.create(f.sourceCount, f.replica(0).Definition().GetSchema(), metasrvpb.ReplicaRole_REPLICA_ROLE_LEARNER)
}

func (f *filling) update(r *store.Replica, change func(*store.State)) {
	f.must(r.UpdateState(f.t.Context(), func(s *store.State) error {
		change(s)
		return nil
	}))
}

func (f *filling) setLineage(r *store.Replica, lineage *metasrvpb.Lineage) {
	f.update(r, func(s *store.State) { s.Config = &metasrvpb.RegionConfig{Lineage: lineage} })
}

func (f *filling) replica(i int) *store.Replica { return f.store.Replicas()[i] }
func (f *filling) sources() []*store.Replica    { return f.store.Replicas()[:f.sourceCount] }
func (f *filling) target() *store.Replica       { return f.replica(f.sourceCount) }
func (f *filling) fill()                        { f.must(f.target().Fill(f.t.Context(), f.sources(), f.keys)) }

func (f *filling) step(rows int) bool {
	done, err := f.target().FillStep(f.t.Context(), f.sources(), f.keys, rows)
	f.must(err)
	return done
}

func (f *filling) restart() {
	f.must(f.store.Close())
	f.store = open(f.t, f.store.Path())
}

// finish lets the target lead.
func (f *filling) finish() {
	f.must(f.target().FinishFill(f.t.Context()))
	f.update(f.target(), func(s *store.State) { s.Role = metasrvpb.ReplicaRole_REPLICA_ROLE_LEADER })
}

// append stores n writes of one row each, with the ids prefix0, prefix1 and so on. It keeps no log.
func (f *filling) append(r *store.Replica, prefix string, n int) {
	writes := make([]store.Write, n)
	for i := range writes {
		writes[i] = store.Write{ID: fmt.Append(nil, prefix, i), Rows: rowsOf(f.t, keyed(), []any{fmt.Sprint(prefix, i), int64(i % 6), 1.0})}
	}
	_, err := r.Append(f.t.Context(), 2, writes, false, 0)
	f.must(err)
}

// isDuplicate writes to the target, and reports whether the target has inherited the write.
func (f *filling) isDuplicate(id string, earlier ...[]byte) bool {
	w := store.Write{ID: []byte(id), EarlierIDs: earlier, Rows: rowsOf(f.t, keyed(), []any{id, int64(0), 1.0})}
	out, err := f.target().Append(f.t.Context(), 2, []store.Write{w}, true, 0)
	f.must(err)
	return len(out.Records) == 0 && out.Seqs[0] == 0
}

// startSplit returns a leader without a log that has n writes, and its empty target.
func startSplit(t *testing.T, n int) *filling {
	f := startFilling(t, keyed(), 1, metasrvpb.ReplicaRole_REPLICA_ROLE_LEADER)
	f.append(f.replica(0), "old", n)
	f.createTarget()
	return f
}

func TestInheritedWriteIDs(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f := startSplit(t, 6)
		f.fill()
		f.finish()
		f.append(f.target(), "new", 1100)
		if !f.isDuplicate("old0") || !f.isDuplicate("part", []byte("unknown"), []byte("old5")) || f.isDuplicate("part", []byte("unknown")) {
			t.Error("the target must know exactly the writes of its source")
		}
		time.Sleep(5 * time.Minute)
		f.append(f.target(), "late", 1)
		if f.isDuplicate("old0") || f.isDuplicate("old5") {
			t.Error("inherited ids have not expired")
		}
	})
}

func TestFillContinuesAfterRestarts(t *testing.T) {
	t.Parallel()
	f := startSplit(t, 30)
	for steps := 1; !f.step(10); steps++ {
		if filled, err := f.target().Filled(t.Context()); steps == 5 || filled != nil || err != nil {
			t.Fatalf("step %d is not the last, and has filled up to %v, %v", steps, filled, err)
		}
		f.restart()
		f.append(f.replica(0), fmt.Sprint(steps, "-"), 1)
	}
	if rows := query(t, f.target(), &tsdbpb.QueryRequest{}); len(rows) != 15+4 {
		t.Errorf("the target has %d rows", len(rows))
	}
}

func TestFillAfterAnInterruptedCapture(t *testing.T) {
	t.Parallel()
	f := startSplit(t, 6)
	f.fill()
	source := f.replica(0)
	lineage := source.State().Config.GetLineage()
	f.setLineage(source, nil)
	f.append(source, "uncaptured", 1)
	other := f.create(2, keyed(), metasrvpb.ReplicaRole_REPLICA_ROLE_LEARNER)
	if err := other.Fill(t.Context(), f.sources(), f.keys); !errors.Is(err, metasrv.ErrNotReady) {
		t.Errorf("a source without targets: %v", err)
	}
	f.setLineage(source, lineage)
	f.must(other.Fill(t.Context(), f.sources(), f.keys))
	f.fill()
	if rows := query(t, f.target(), &tsdbpb.QueryRequest{}); len(rows) != 3+1 {
		t.Errorf("the target has %d rows", len(rows))
	}
}

func TestFinishedTarget(t *testing.T) {
	t.Parallel()
	f := startSplit(t, 6)
	f.fill()
	f.finish()
	write(t, f.target(), "new", rowsOf(t, keyed(), []any{"new", int64(0), 1.0}))
	f.restart()
	f.finish()
	if got := tail(t, f.target(), 1, 9); len(got.Records) > 0 {
		t.Errorf("a learner would get %v, and no copy", got.Records)
	}
	if got := tail(t, f.target(), 2, 9); len(got.Records) != 1 || got.Previous != (store.Position{Epoch: 1, Seq: 1}) {
		t.Errorf("a follower would get %+v", got)
	}
	f.append(f.replica(0), "late", 1)
	if f.target().Fill(t.Context(), f.sources(), f.keys) == nil {
		t.Error("a finished target was filled")
	}
}

// The result exceeds the buffers, so the query still reads the file when the replica is dropped.
func TestQueryOutlivesASealedSource(t *testing.T) {
	t.Parallel()
	s, err := store.Open(t.Context(), store.Config{Folder: t.TempDir(), NodeID: 1, SpoolBytes: 1})
	f := &filling{t: t, store: s}
	f.must(err)
	defer s.Close()
	source, rows := create(t, s, definition(everyType())), make([][]any, 24)
	for i := range rows {
		rows[i] = []any{nil, nil, nil, nil, nil, make([]byte, 512<<10), nil}
	}
	write(t, source, "large", rowsOf(t, everyType(), rows...))
	f.setLineage(source, &metasrvpb.Lineage{Sealed: true})
	read := 0
	f.must(source.Query(t.Context(), &tsdbpb.QueryRequest{Columns: []string{"x"}}, func(b *tsdbpb.RowBatch) error {
		_, err := s.Drop(t.Context(), region, source.ID(), 2)
		if files, _ := filepath.Glob(filepath.Join(s.Path(), source.File()+"*")); len(files) > 0 || read == 0 && !source.InUse() {
			t.Errorf("files %v are left, or the query has ended", files)
		}
		read += int(b.GetRowCount())
		return err
	}))
	if err := source.Query(t.Context(), &tsdbpb.QueryRequest{}, nil); read != len(rows) || !errors.Is(err, store.ErrNotFound) {
		t.Errorf("read %d rows; a later query returns %v", read, err)
	}
}
