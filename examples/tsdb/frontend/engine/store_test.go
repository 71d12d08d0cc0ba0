package engine

import (
	"bytes"
	"cmp"
	"context"
	"io"
	"maps"
	"slices"
	"strings"
	"sync"

	"github.com/metasrv/metasrv"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"

	tsdbpb "github.com/metasrv/metasrv/examples/tsdb/proto/tsdb/v1"

	"github.com/metasrv/metasrv/examples/tsdb/frontend/cluster"
	"github.com/metasrv/metasrv/examples/tsdb/frontend/column"
)

// memoryStore is a Store that keeps tables in memory.
type memoryStore struct {
	mu      sync.Mutex
	nextID  metasrv.TableID
	schemas map[string]bool
	tables  map[metasrv.TableName]*memoryTable
	// scans has the queries of all scans in order.
	scans   []cluster.Query
	scanned []string
	// failScanAfter makes scans fail after the given number of rows.
	failScanAfter int
	writeErr      error
	// stalls makes scans and writes hang until their context ends.
	stalls   bool
	replicas uint32
	// creating has the tables that another frontend is creating. The value is how many more lookups
	// of the table fail before the creation ends.
	creating map[metasrv.TableName]int
	memory   cluster.Cluster // used only for its reservations
}

type memoryTable struct {
	*cluster.Table
	rule *metasrvpb.PartitionRule
	rows [][]any
}

func newMemoryStore() *memoryStore {
	return &memoryStore{
		nextID: metasrv.FirstTableID, failScanAfter: -1,
		schemas: map[string]bool{"public": true},
		tables:  map[metasrv.TableName]*memoryTable{},
	}
}

func (s *memoryStore) Reserve() *cluster.Reservation { return s.memory.Reserve() }

func (s *memoryStore) Schemas(context.Context) ([]string, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Sorted(maps.Keys(s.schemas)), nil
}

func (s *memoryStore) FindSchema(_ context.Context, schema string) (string, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for name := range s.schemas {
		if strings.EqualFold(name, schema) {
			return name, nil
		}
	}
	return "", metasrv.ErrSchemaNotFound.With("schema %s does not exist", schema)
}

func (s *memoryStore) CreateSchema(_ context.Context, schema string) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.schemas[schema] {
		return metasrv.ErrSchemaExists.With("schema %s exists", schema)
	}
	s.schemas[schema] = true
	return nil
}

func (s *memoryStore) DropSchema(_ context.Context, schema string) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	for n := range s.tables {
		if n.Schema == schema {
			return metasrv.ErrSchemaNotEmpty.With("schema %s has tables", schema)
		}
	}
	delete(s.schemas, schema)
	return nil
}

func (s *memoryStore) TableNames(_ context.Context, schema string) ([]string, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	var names []string
	for n := range s.tables {
		if n.Schema == schema {
			names = append(names, n.Table)
		}
	}
	slices.Sort(names)
	return names, nil
}

func (s *memoryStore) Name(schema, table string) metasrv.TableName {
	return metasrv.TableName{Catalog: "greptime", Schema: schema, Table: table}
}

func (s *memoryStore) Table(_ context.Context, name metasrv.TableName) (*cluster.Table, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if err := name.Validate(); err != nil {
		return nil, err
	}
	if s.creating[name] > 0 {
		s.creating[name]--
		return nil, metasrv.ErrTableNotFound.With("table %s does not exist", name)
	}
	for n, t := range s.tables {
		if n.Schema == name.Schema && strings.EqualFold(n.Table, name.Table) {
			return t.Table, nil
		}
	}
	return nil, metasrv.ErrTableNotFound.With("table %s does not exist", name)
}

func (s *memoryStore) PartitionRule(_ context.Context, t *cluster.Table) (*metasrvpb.PartitionRule, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.tables[t.Name].rule, nil
}

func (s *memoryStore) CreateTable(_ context.Context, t *cluster.NewTable) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if _, ok := s.tables[t.Name]; ok {
		return metasrv.ErrTableExists.With("table %s exists", t.Name)
	}
	s.replicas = t.Replicas
	s.tables[t.Name] = &memoryTable{Table: &cluster.Table{
		Name: t.Name, ID: s.nextID, Schema: t.Schema, SchemaVersion: 1,
	}, rule: t.Rule}
	s.nextID++
	return nil
}

func (s *memoryStore) DropTable(_ context.Context, name metasrv.TableName) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.tables, name)
	return nil
}

func (s *memoryStore) Write(ctx context.Context, inserts ...cluster.Insert) error {
	s.mu.Lock()
	stalls := s.stalls
	s.mu.Unlock()
	if stalls {
		<-ctx.Done()
		return ctx.Err()
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.writeErr != nil {
		return s.writeErr
	}
	for _, in := range inserts {
		t := s.tables[in.Table.Name]
		for _, row := range in.Rows {
			t.put(row)
		}
	}
	return nil
}

func (t *memoryTable) put(row []any) {
	var key []int
	for _, k := range t.Schema.GetPrimaryKey() {
		_, i := t.Column(k)
		key = append(key, i)
	}
	for i, r := range t.rows {
		if len(key) > 0 && !slices.ContainsFunc(key, func(k int) bool { return column.ToPartitionValue(r[k]) != column.ToPartitionValue(row[k]) }) {
			t.rows[i] = row
			return
		}
	}
	t.rows = append(t.rows, row)
}

func (s *memoryStore) Scan(ctx context.Context, t *cluster.Table, q cluster.Query) (cluster.RowIter, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.stalls {
		return &stalledRows{ctx}, nil
	}
	s.scans = append(s.scans, q)
	s.scanned = append(s.scanned, t.Name.Table)
	rows := &memoryRows{failAfter: s.failScanAfter}
	for _, r := range s.tables[t.Name].rows {
		if !holds(t, r, q.Conditions) {
			continue
		}
		out := make([]any, len(q.Columns))
		for i, c := range q.Columns {
			_, at := t.Column(c.GetName())
			out[i] = r[at]
		}
		rows.rows = append(rows.rows, out)
	}
	return rows, nil
}

func (s *memoryStore) lastScan() cluster.Query {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.scans[len(s.scans)-1]
}

func holds(t *cluster.Table, row []any, conditions []cluster.Condition) bool {
	for _, c := range conditions {
		_, i := t.Column(c.Column)
		if !holdsOne(row[i], c) {
			return false
		}
	}
	return true
}

func holdsOne(v any, c cluster.Condition) bool {
	switch c.Comparison {
	case tsdbpb.Comparison_COMPARISON_IS_NULL:
		return v == nil
	case tsdbpb.Comparison_COMPARISON_IS_NOT_NULL:
		return v != nil
	}
	if v == nil {
		return false
	}
	if c.Comparison == tsdbpb.Comparison_COMPARISON_IN {
		return slices.ContainsFunc(c.Values, func(w any) bool { return compareStored(v, w) == 0 })
	}
	o := compareStored(v, c.Values[0])
	switch c.Comparison {
	case tsdbpb.Comparison_COMPARISON_EQ:
		return o == 0
	case tsdbpb.Comparison_COMPARISON_NE:
		return o != 0
	case tsdbpb.Comparison_COMPARISON_LT:
		return o < 0
	case tsdbpb.Comparison_COMPARISON_LE:
		return o <= 0
	case tsdbpb.Comparison_COMPARISON_GT:
		return o > 0
	case tsdbpb.Comparison_COMPARISON_GE:
		return o >= 0
	}
	panic("unknown comparison")
}

func compareStored(a, b any) int {
	switch a := a.(type) {
	case bool:
		return cmp.Compare(column.ToPartitionValue(a).Int64(), column.ToPartitionValue(b).Int64())
	case int64:
		return cmp.Compare(a, b.(int64))
	case uint64:
		return cmp.Compare(a, b.(uint64))
	case float64:
		return cmp.Compare(a, b.(float64))
	case string:
		return cmp.Compare(a, b.(string))
	case []byte:
		return bytes.Compare(a, b.([]byte))
	}
	return cmp.Compare(a.(column.Timestamp), b.(column.Timestamp))
}

// stalledRows is the result of a datanode that doesn't respond.
type stalledRows struct{ ctx context.Context }

func (r *stalledRows) Next() ([]any, error) {
	<-r.ctx.Done()
	return nil, r.ctx.Err()
}

func (*stalledRows) Close() {}

type memoryRows struct {
	rows      [][]any
	failAfter int
}

func (r *memoryRows) Next() ([]any, error) {
	if r.failAfter == 0 {
		return nil, metasrv.ErrNotReady.With("datanode 1 went away")
	}
	r.failAfter--
	if len(r.rows) == 0 {
		return nil, io.EOF
	}
	row := r.rows[0]
	r.rows = r.rows[1:]
	return row, nil
}

func (r *memoryRows) Close() {}
