package store_test

import (
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	tableschema "github.com/metasrv/metasrv/catalog/schema"
	kit "github.com/metasrv/metasrv/client/datanode"
	tsdbpb "github.com/metasrv/metasrv/examples/tsdb/proto/tsdb/v1"
	"github.com/metasrv/metasrv/examples/tsdb/store"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// nextVersion returns a copy of s with the next version, and with column ids as metasrv gives them.
func nextVersion(s *metasrvpb.TableSchema, added ...*metasrvpb.Column) *metasrvpb.TableSchema {
	s = proto.CloneOf(s)
	for _, c := range s.Columns {
		if c.Id == 0 {
			s.LastColumnId++
			c.Id, c.OriginalName = s.LastColumnId, c.Name
		}
	}
	for _, c := range added {
		s.LastColumnId++
		c.Id, s.Columns = s.LastColumnId, append(s.Columns, c)
	}
	s.Version = max(1, s.Version) + 1
	return s
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func setSchema(t *testing.T, r *store.Replica, s *metasrvpb.TableSchema) {
	t.Helper()
	must(t, r.SetTable(t.Context(), &metasrvpb.Table{Schema: s}))
}

// modelRow maps column ids to values.
type modelRow map[uint64]any

// changingTable makes random changes to a replica and to a model of its rows.
type changingTable struct {
	t      *testing.T
	random *rand.Rand
	leader *store.Replica
	schema *metasrvpb.TableSchema
	// history has the rows after each log record, starting with none.
	history [][]modelRow
}

// alter reuses few names, so that a name means different columns over time.
func (c *changingTable) alter() {
	s, name := nextVersion(c.schema), fmt.Sprint("v", c.random.IntN(4))
	i := c.random.IntN(len(s.Columns))
	free, field := !slices.Contains(names(s), name), s.Columns[i].Type == typeFloat
	switch {
	case len(s.PrimaryKey) > 0 && c.random.IntN(6) == 0:
		name = fmt.Sprint("tag", s.Version)
		s = nextVersion(s, &metasrvpb.Column{Name: name, Type: typeString})
		s.PrimaryKey = append(s.PrimaryKey, name)
	case free && field:
		s.Columns[i].Name = name
	case free:
		s = nextVersion(s, column(name, typeFloat))
	case field:
		s.Columns = slices.Delete(s.Columns, i, i+1)
	}
	c.schema = s
	setSchema(c.t, c.leader, s)
}

// project returns the values of row in the named columns, as text.
func (c *changingTable) project(row modelRow, columns []string) string {
	var values []any
	for i, column := range c.schema.Columns {
		v := row[tableschema.ColumnID(c.schema, i)]
		if v == nil && column.Type == typeString {
			v = ""
		}
		if slices.Contains(columns, column.Name) {
			values = append(values, v)
		}
	}
	return fmt.Sprintf("%#v", values)
}

func (c *changingTable) randomRow() (values []any, row modelRow) {
	row = modelRow{}
	for i, column := range c.schema.Columns {
		var v any
		switch {
		case column.Type == typeString:
			v = []string{"", "a"}[c.random.IntN(2)]
		case column.Type == typeTimestamp:
			v = c.random.Int64N(3)
		case !column.Nullable || c.random.IntN(2) == 0:
			v = c.random.Float64()
		}
		if values = append(values, v); v != nil {
			row[tableschema.ColumnID(c.schema, i)] = v
		}
	}
	return values, row
}

func (c *changingTable) write() {
	rows, key := slices.Clone(c.history[len(c.history)-1]), c.schema.PrimaryKey
	merge := c.schema.Version > 0 && c.random.IntN(2) == 0
	var all [][]any
	for range 4 {
		values, row := c.randomRow()
		all = append(all, values)
		switch i := slices.IndexFunc(rows, func(r modelRow) bool { return c.project(r, key) == c.project(row, key) }); {
		case i < 0 || len(key) == 0:
			rows = append(rows, row)
		case merge:
			rows[i] = maps.Clone(rows[i])
			maps.Copy(rows[i], row)
		default:
			rows[i] = row
		}
	}
	b := rowsOf(c.t, c.schema, all...)
	b.Merge = merge
	must(c.t, c.leader.BindColumns(nil, b))
	if len(c.history) > 2 && c.random.IntN(2) == 0 {
		c.alter() // while the write is queued
	}
	c.append(b, rows)
}

func (c *changingTable) expire() {
	before := 1 + c.random.Int64N(2)
	rows := slices.DeleteFunc(slices.Clone(c.history[len(c.history)-1]), func(r modelRow) bool { return r[2].(int64) < before })
	c.append(&tsdbpb.RowBatch{ExpireBefore: &before}, rows)
}

func (c *changingTable) append(b *tsdbpb.RowBatch, after []modelRow) {
	write(c.t, c.leader, fmt.Sprint(len(c.history)), b)
	c.history = append(c.history, after)
}

func (c *changingTable) check(who string, r *store.Replica) {
	c.t.Helper()
	var got, want []string
	for _, row := range query(c.t, r, &tsdbpb.QueryRequest{Columns: names(c.schema)}) {
		got = append(got, fmt.Sprintf("%#v", row))
	}
	for _, row := range c.history[r.State().StoredSeq] {
		want = append(want, c.project(row, names(c.schema)))
	}
	slices.Sort(got)
	slices.Sort(want)
	if !slices.Equal(got, want) {
		c.t.Fatalf("%s after record %d has %q:\n%s\nwant\n%s", who, r.State().StoredSeq, names(c.schema), strings.Join(got, "\n"), strings.Join(want, "\n"))
	}
}

// TestSchemasCommuteWithTheLog checks that replicas have the same rows, whenever each of them gets
// a schema. Then each undoes its whole log under the last schema.
func TestSchemasCommuteWithTheLog(t *testing.T) {
	t.Parallel()
	for seed := range uint64(6) {
		first := keyed()
		first.Columns[2].Name, first.Columns[2].Nullable = "v0", false
		if seed%3 == 0 {
			first.PrimaryKey = nil
		}
		c := &changingTable{t, rand.New(rand.NewPCG(seed, 0)), create(t, open(t, t.TempDir()), definition(first)), first, make([][]modelRow, 1)}
		var halfway []byte
		copies := &copied{leader: c.leader, store: open(t, t.TempDir())}
		for step := range 40 {
			if c.schema.Version > 0 && step%8 == 0 {
				c.expire()
			}
			if step == 15 {
				halfway = copies.snapshot(t)
			}
			c.write()
			c.check("the leader", c.leader)
		}
		late := createFollower(t, first)
		setSchema(t, late, c.schema)
		d := definition(c.schema)
		d.Role, d.Table = followerRole, &metasrvpb.Table{Schema: c.schema}
		copies.follower = create(t, copies.store, d)
		must(t, copies.install(t.Context(), t, halfway))
		log := tail(t, c.leader, 1, len(c.history))
		for who, r := range map[string]*store.Replica{
			"the leader": c.leader, "a follower that missed all versions": late, "a new replica": createFollower(t, c.schema), "a copy": copies.follower,
		} {
			for end := len(log.Records); end >= 0; end -= 3 {
				epoch := r.State().LeaderEpoch + 1
				_, _, err := r.Replay(t.Context(), store.LogBatch{Epoch: epoch, EpochStart: uint64(end), Records: log.Records[:end]})
				if err != nil || r.State().StoredSeq != uint64(end) {
					t.Fatalf("seed %d: %s ends at %d, want %d: %v", seed, who, r.State().StoredSeq, end, err)
				}
				c.check(fmt.Sprint("seed ", seed, ": ", who), r)
			}
		}
	}
}

// TestOldNamesAreRefused drops a column and adds one of the same name. Callers that may mean the
// old column must be refused, whether they name a schema version or only a route version.
func TestOldNamesAreRefused(t *testing.T) {
	t.Parallel()
	r := create(t, open(t, t.TempDir()), definition(keyed()))
	s := nextVersion(keyed(), column("v", typeFloat))
	s.Columns, s.MinVersion, s.MinRouteVersion = slices.Delete(s.Columns, 2, 3), 2, 5
	setSchema(t, r, s)
	for route, want := range map[*tsdbpb.Route]bool{{RouteVersion: 4}: true, {RouteVersion: 5}: false, {SchemaVersion: 1}: true, {SchemaVersion: 2}: false} {
		for _, err := range []error{
			r.BindColumns(route, rowsOf(t, s, []any{"a", int64(1), 0.5})),
			r.Query(t.Context(), &tsdbpb.QueryRequest{Route: route}, nil),
		} {
			if _, refused := errors.AsType[*kit.InvalidRouteError](err); refused != want || !want && err != nil {
				t.Errorf("%v: %v", route, err)
			}
		}
	}
}

// TestPlacesOfDroppedColumnsAreReused adds more columns over time than an SQLite table can have.
func TestPlacesOfDroppedColumnsAreReused(t *testing.T) {
	t.Parallel()
	r, s := create(t, open(t, t.TempDir()), definition(keyed())), keyed()
	s = nextVersion(s, column("kept", typeInt))
	setSchema(t, r, s)
	rows := rowsOf(t, s, []any{"a", int64(1), 0.5, int64(7)})
	must(t, r.BindColumns(nil, rows))
	write(t, r, "w", rows)
	for _, n := range []int{996, 996, 6} {
		var added []*metasrvpb.Column
		for i := range n {
			added = append(added, column(fmt.Sprint("f", i), typeInt))
		}
		s = proto.CloneOf(s)
		s.Columns = s.Columns[:4]
		s = nextVersion(s, added...)
		setSchema(t, r, s)
	}
	if got := fmt.Sprint(query(t, r, &tsdbpb.QueryRequest{Columns: []string{"v", "kept", "f4"}})); got != "[[0.5 7 <nil>]]" {
		t.Error(got)
	}
}
