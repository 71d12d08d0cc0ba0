package store_test

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"testing"

	gocmp "github.com/google/go-cmp/cmp"
	"google.golang.org/protobuf/proto"

	kit "github.com/metasrv/metasrv/client/datanode"
	tsdbpb "github.com/metasrv/metasrv/examples/tsdb/proto/tsdb/v1"
	"github.com/metasrv/metasrv/examples/tsdb/store"
	"github.com/metasrv/metasrv/internal/devtools/seed"
	"github.com/metasrv/metasrv/internal/devtools/suite"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/router/partition"
)

// fillModel has one or two followers as sources. Their target must equal their filtered union.
type fillModel struct {
	*filling
	random *rand.Rand
	// schemas has all versions, and logs has the log of each source.
	schemas []*metasrvpb.TableSchema
	logs    [][]*tsdbpb.LogRecord
	writes  int
}

func TestFillAgainstAModel(t *testing.T) {
	suite.Simulation(t)
	t.Parallel()
	first, runs := seed.Base(t), uint64(6)
	if n, ok := seed.ToReplay(t); ok {
		first, runs = n, 1
	}
	for n := first; n < first+runs; n++ {
		t.Run(fmt.Sprint("SEED=", n), func(t *testing.T) { runFillModel(t, n) })
	}
}

func runFillModel(t *testing.T, n uint64) {
	schema, sources := keyed(), 1+int(n%2)
	if n%3 == 0 {
		schema.PrimaryKey = nil
	}
	schemas := []*metasrvpb.TableSchema{schema}
	if n%3 == 1 {
		schema = firstVersion(schema)
		schemas = append(schemas, schema)
	}
	m := &fillModel{filling: startFilling(t, schema, sources, followerRole), random: rand.New(rand.NewPCG(n, 0)),
		schemas: schemas, logs: make([][]*tsdbpb.LogRecord, sources)}
	for step := range 120 {
		if step == 15 {
			m.createTarget()
		}
		switch i, event := m.random.IntN(sources), m.random.IntN(100); {
		case event < 40:
			m.write(i)
		case event < 48:
			m.rollBack(i)
		case event < 58:
			m.alter(m.replica(i))
		case step < 15:
		case event < 61:
			m.restart()
		case event < 62:
			m.replaceByCopy(i)
		case event < 64:
			m.alter(m.target())
		default:
			for range 1 + m.random.IntN(3) {
				if m.step(1 + m.random.IntN(12)) {
					m.checkRows()
				}
			}
		}
	}
	m.fill()
	m.checkRows()
	m.finish()
	for id := range m.writes {
		want := slices.ContainsFunc(slices.Concat(m.logs...), func(r *tsdbpb.LogRecord) bool { return string(r.WriteId) == fmt.Sprint(id) })
		if got := m.isDuplicate(fmt.Sprint(id)); got != want {
			t.Errorf("the target knows write %d: %t, want %t", id, got, want)
		}
	}
}

// write stores rows that replace or merge, or lets rows expire.
func (m *fillModel) write(i int) {
	r := m.replica(i)
	schema, state := r.Definition().GetSchema(), r.State()
	rows := make([][]any, 1+m.random.IntN(4))
	for k := range rows {
		rows[k] = []any{fmt.Sprint(i, "-", m.random.IntN(4)), m.random.Int64N(5)}
		for _, c := range schema.Columns[2:] {
			values := []any{nil, m.random.Float64()}
			if c.Type == typeString {
				values = []any{"", "tag"}
			}
			rows[k] = append(rows[k], values[m.random.IntN(2)])
		}
	}
	b := rowsOf(m.t, schema, rows...)
	b.Merge = schema.Version > 0 && m.random.IntN(2) == 0
	m.must(r.BindColumns(nil, b))
	if schema.Version > 0 && m.random.IntN(8) == 0 {
		b = &tsdbpb.RowBatch{ExpireBefore: proto.Int64(m.random.Int64N(4))}
	}
	record := &tsdbpb.LogRecord{Epoch: state.LeaderEpoch, Seq: state.StoredSeq + 1, WriteId: fmt.Append(nil, m.writes), Rows: b}
	m.writes, m.logs[i] = m.writes+1, append(m.logs[i], record)
	_, _, err := r.Replay(m.t.Context(), store.LogBatch{
		Epoch: state.LeaderEpoch, EpochStart: state.StoredSeq, Previous: state.LastPosition(), Records: []*tsdbpb.LogRecord{record},
	})
	m.must(err)
}

// rollBack lets a new leader with a shorter log take over.
func (m *fillModel) rollBack(i int) {
	r := m.replica(i)
	m.logs[i] = m.logs[i][:max(0, len(m.logs[i])-1-m.random.IntN(3))]
	_, _, err := r.Replay(m.t.Context(), store.LogBatch{Epoch: r.State().LeaderEpoch + 1, EpochStart: uint64(len(m.logs[i]))})
	m.must(err)
}

// alter gives r its next schema version, which adds a field or a tag, or drops or renames a field.
func (m *fillModel) alter(r *store.Replica) {
	version := r.Definition().GetSchema().GetVersion() + 1
	if version == uint64(len(m.schemas)) {
		s := proto.CloneOf(m.schemas[version-1])
		for i, c := range s.Columns {
			if c.Id == 0 {
				c.Id, c.OriginalName = uint64(i+1), c.Name
			}
		}
		s.Version, s.LastColumnId = version, 3+version
		name, field := fmt.Sprint("c", version), slices.IndexFunc(s.Columns, func(c *metasrvpb.Column) bool { return c.Type == typeFloat })
		switch kind := m.random.IntN(5); {
		case kind == 0 && field >= 0:
			s.Columns = slices.Delete(s.Columns, field, field+1)
		case kind == 1 && field >= 0:
			s.Columns[field].Name = name
		case kind > 2 && s.PrimaryKey != nil:
			s.Columns, s.PrimaryKey = append(s.Columns, &metasrvpb.Column{Id: s.LastColumnId, Name: name, Type: typeString}), append(s.PrimaryKey, name)
		default:
			s.Columns = append(s.Columns, &metasrvpb.Column{Id: s.LastColumnId, Name: name, Type: typeFloat, Nullable: true})
		}
		m.schemas = append(m.schemas, s)
	}
	m.must(r.SetTable(m.t.Context(), &metasrvpb.Table{Schema: m.schemas[version]}))
}

// replaceByCopy replaces a source by a copy, which is from before a write that the target gets.
func (m *fillModel) replaceByCopy(i int) {
	ctx, r := m.t.Context(), m.replica(i)
	epoch := r.State().LeaderEpoch
	setEpoch := func(to uint64) { m.update(r, func(s *store.State) { s.LeaderEpoch = to }) }
	setEpoch(epoch + 1)
	path, err := r.Snapshot(ctx)
	m.must(err)
	setEpoch(epoch)
	m.write(i)
	m.fill()
	m.logs[i] = m.logs[i][:len(m.logs[i])-1]
	data, err := os.ReadFile(path)
	in, failed := m.store.ReceiveSnapshot(r)
	m.must(errors.Join(err, failed))
	_, err = in.Write(data)
	m.must(errors.Join(err, in.Check(ctx)))
	_, err = in.Install(ctx, epoch+1)
	m.must(errors.Join(err, in.Discard()))
}

func (m *fillModel) checkRows() {
	m.t.Helper()
	schema, q := m.target().Definition().GetSchema(), &tsdbpb.QueryRequest{}
	for _, c := range schema.Columns {
		q.Columns = append(q.Columns, c.Name)
	}
	var got, want []string
	var ends []kit.Position
	for _, source := range m.sources() {
		m.must(source.SetTable(m.t.Context(), &metasrvpb.Table{Schema: schema}))
		ends = append(ends, kit.Position(source.State().LastPosition()))
		for _, row := range query(m.t, source, q) {
			if ok, _ := m.keys.Contains(partition.Timestamp(row[1].(int64))); ok {
				want = append(want, fmt.Sprintf("%#v", row))
			}
		}
	}
	for _, row := range query(m.t, m.target(), q) {
		got = append(got, fmt.Sprintf("%#v", row))
	}
	slices.Sort(got)
	slices.Sort(want)
	if diff := gocmp.Diff(want, got); diff != "" {
		m.t.Fatal(diff)
	}
	filled, err := m.target().Filled(m.t.Context())
	if state := m.target().State(); !slices.Equal(filled, ends) || state.Rows != uint64(len(want)) || state.StoredSeq != 0 {
		m.t.Fatalf("filled up to %v (%v) with state %+v, want %v and %d rows", filled, err, state, ends, len(want))
	}
}
