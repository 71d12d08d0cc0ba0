package influx

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/examples/tsdb/frontend/cluster"
	"github.com/metasrv/metasrv/examples/tsdb/frontend/points"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// slowStore delays the creation of tables until many creations are in progress.
type slowStore struct {
	mu          sync.Mutex
	tables      map[metasrv.TableName]*cluster.Table
	underway    int
	maxUnderway int
	many        chan struct{} // closed when points.MaxConcurrentTables creations are in progress
	written     int
	memory      cluster.Cluster // used only for its reservations
}

func (s *slowStore) Schemas(context.Context) ([]string, error) { return []string{"public"}, nil }

func (s *slowStore) FindSchema(_ context.Context, schema string) (string, error) { return schema, nil }

func (s *slowStore) CreateSchema(context.Context, string) error { return nil }

func (s *slowStore) Name(schema, table string) metasrv.TableName {
	return metasrv.TableName{Catalog: "greptime", Schema: schema, Table: table}
}

func (s *slowStore) Table(_ context.Context, name metasrv.TableName) (*cluster.Table, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if t := s.tables[name]; t != nil {
		return t, nil
	}
	return nil, metasrv.ErrTableNotFound.With("table %s does not exist", name)
}

func (s *slowStore) CreateTable(ctx context.Context, t *cluster.NewTable) error {
	s.mu.Lock()
	s.underway++
	s.maxUnderway = max(s.maxUnderway, s.underway)
	if s.underway == points.MaxConcurrentTables && s.maxUnderway == points.MaxConcurrentTables && len(s.tables) == 0 {
		close(s.many)
	}
	s.mu.Unlock()
	select {
	case <-s.many:
	case <-ctx.Done():
		return ctx.Err()
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.underway--
	s.tables[t.Name] = &cluster.Table{Name: t.Name, ID: metasrv.FirstTableID + metasrv.TableID(len(s.tables)), Schema: t.Schema}
	return nil
}

func (s *slowStore) Reserve() *cluster.Reservation { return s.memory.Reserve() }

func (*slowStore) Busy(int) bool { return false }

func (*slowStore) Overloaded(context.Context, int, ...cluster.Insert) error { return nil }

func (s *slowStore) Write(_ context.Context, inserts ...cluster.Insert) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, in := range inserts {
		s.written += len(in.Rows)
	}
	return nil
}

// newQuickStore returns a store that creates tables at once.
func newQuickStore() *slowStore {
	store := &slowStore{tables: map[metasrv.TableName]*cluster.Table{}, many: make(chan struct{}), maxUnderway: points.MaxConcurrentTables + 1}
	close(store.many)
	return store
}

func call(store Store, path, body string) *httptest.ResponseRecorder {
	mux, response := http.NewServeMux(), httptest.NewRecorder()
	New(store, Config{DefaultSchema: "public"}).Register(mux)
	mux.ServeHTTP(response, httptest.NewRequest(http.MethodPost, path, strings.NewReader(body)))
	return response
}

func post(t *testing.T, store Store, body string) (int, string) {
	t.Helper()
	response := call(store, "/write", body)
	return response.Code, response.Body.String()
}

// TestTablesNeedMemory checks that a request with too many tables is refused before it creates any.
func TestTablesNeedMemory(t *testing.T) {
	var body strings.Builder
	for i := range 20_000 {
		fmt.Fprintf(&body, "m%d v=1\n", i)
	}
	store := newQuickStore()
	if code, text := post(t, store, body.String()); code != http.StatusRequestEntityTooLarge || len(store.tables) > 0 {
		t.Errorf("%d tables: %d %s", len(store.tables), code, text)
	}
}

// TestManyNewTables checks that the new tables of one request are created concurrently, but not all
// at once.
func TestManyNewTables(t *testing.T) {
	store := &slowStore{tables: map[metasrv.TableName]*cluster.Table{}, many: make(chan struct{})}
	var body strings.Builder
	for i := range 500 {
		fmt.Fprintf(&body, "m%d,host=a v=1 %d\n", i, i)
	}
	if code, text := post(t, store, body.String()); code != http.StatusNoContent {
		t.Fatalf("%d %s", code, text)
	}
	if len(store.tables) != 500 || store.written != 500 || store.maxUnderway != points.MaxConcurrentTables {
		t.Errorf("%d tables, %d rows; %d tables were created at a time, want 500, 500, %d",
			len(store.tables), store.written, store.maxUnderway, points.MaxConcurrentTables)
	}
}

// TestErrorsNameTheLine checks that the error for an invalid line quotes the line.
func TestErrorsNameTheLine(t *testing.T) {
	store := &slowStore{tables: map[metasrv.TableName]*cluster.Table{}, many: make(chan struct{})}
	for line, want := range map[string]string{
		"température v=1x":                   `line 1: \"température v=1x\": at column 16: cannot parse value for field key \"v\"`,
		"m,a=1,a=2 v=1":                      `\"m,a=1,a=2 v=1\": \"a\" is given twice`,
		"m v=1 " + strings.Repeat("é", 1000): `\"m v=1 ` + strings.Repeat("é", 37) + `…\"`,
	} {
		code, text := post(t, store, line)
		if code != http.StatusBadRequest || !strings.Contains(text, want) {
			t.Errorf("%.30s: %d %.300s, want %s", line, code, text, want)
		}
	}
}

// upgradingStore refuses schemas with a version, like a cluster with an earlier release.
type upgradingStore struct {
	slowStore
	refusal error
}

func (s *upgradingStore) CreateTable(ctx context.Context, t *cluster.NewTable) error {
	if t.Schema.GetVersion() > 0 {
		return s.refusal
	}
	return s.slowStore.CreateTable(ctx, t)
}

func (s *upgradingStore) ChangeTable(context.Context, *cluster.Table, ...*metasrvpb.TableChange) (*cluster.Table, error) {
	return nil, s.refusal
}

// TestWritesDuringAnUpgrade checks that only points with new columns are refused.
func TestWritesDuringAnUpgrade(t *testing.T) {
	for _, refusal := range []error{metasrv.ErrInvalidArgument, metasrv.ErrClusterVersion, metasrv.ErrNodeLacksAbility} {
		store := &upgradingStore{slowStore{tables: map[metasrv.TableName]*cluster.Table{}, many: make(chan struct{})}, refusal}
		close(store.many)
		post(t, store, "m a=1 1")
		if _, text := post(t, store, "m a=1 2\nm b=1 3"); store.written != 2 || !strings.Contains(text, "partial write: line 2") {
			t.Errorf("%v: %d rows, %s", refusal, store.written, text)
		}
	}
}
