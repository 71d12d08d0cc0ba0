package frontend_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/client/query"
	"github.com/metasrv/metasrv/internal/links"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/router/partition"

	"github.com/metasrv/metasrv/examples/tsdb/frontend/cluster"
)

const (
	// keysPerInsert is the number of rows of a statement. Their keys begin at 0.
	keysPerInsert = 32
	rangeTable    = "(k BIGINT, n BIGINT) PARTITION BY RANGE (k) (PARTITION whole VALUES LESS THAN (MAXVALUE))"
	hashTable     = "(k BIGINT, n BIGINT) PARTITION BY HASH (k) PARTITIONS 4"
	keyedTable    = "(k BIGINT, n BIGINT, PRIMARY KEY (k, n))"
)

var middleKey = partition.Int64(keysPerInsert / 2)

func insertKeys(n int64) string {
	rows := make([]string, keysPerInsert)
	for k := range rows {
		rows[k] = fmt.Sprintf("(%d, %d)", k, n)
	}
	return "INSERT INTO t VALUES " + strings.Join(rows, ", ")
}

func (s *system) firstRegion() (id metasrv.RegionID) {
	s.t.Helper()
	if err := s.db.QueryRow("SELECT region_id FROM information_schema.partitions WHERE table_name = 't'").Scan(&id); err != nil {
		s.t.Fatal(err)
	}
	return id
}

// await waits for a procedure that was just started.
func (s *system) await(p *metasrvpb.Procedure, err error) {
	s.t.Helper()
	ctx, cancel := context.WithTimeout(s.t.Context(), waitLimit)
	defer cancel()
	if err == nil {
		err = s.client.AwaitProcedure(ctx, p)
	}
	if err != nil {
		s.t.Fatal(err)
	}
}

func (s *system) split(at ...partition.Value) {
	s.t.Helper()
	s.await(s.client.SplitRegion(s.t.Context(), s.firstRegion(), at...))
}

func (s *system) merge() {
	s.t.Helper()
	s.await(s.client.MergeRegions(s.t.Context(), s.firstRegion(), 0))
}

// repeat runs a client until stop is called, which returns its longest call. An error fails the
// test.
func (s *system) repeat(call func() error) (stop func() time.Duration) {
	var stopped atomic.Bool
	result := make(chan time.Duration, 1)
	go func() {
		var longest time.Duration
		for ; !stopped.Load(); time.Sleep(5 * time.Millisecond) {
			began := time.Now()
			if err := call(); err != nil {
				s.t.Error(err)
				break
			}
			longest = max(longest, time.Since(began))
		}
		result <- longest
	}()
	stop = sync.OnceValue(func() time.Duration {
		stopped.Store(true)
		return <-result
	})
	s.t.Cleanup(func() { stop() })
	return stop
}

// writeOn runs a writer that counts its acknowledged statements in written.
func (s *system) writeOn(written *atomic.Int64) (stop func() time.Duration) {
	return s.repeat(func() error {
		defer written.Add(1)
		_, err := s.db.Exec(insertKeys(written.Load()))
		return err
	})
}

// checkInserts returns an error unless a scan and an aggregate find each row of the statements from
// first up to end once.
func (s *system) checkInserts(first, end int64) error {
	from, want, count := fmt.Sprintf(" FROM t WHERE n >= %d AND n < %d", first, end), int(end-first)*keysPerInsert, 0
	rows, err := tryQuery(s.db, "SELECT k, n"+from)
	if err = errors.Join(err, s.db.QueryRow("SELECT COUNT(*)"+from).Scan(&count)); err != nil {
		return err
	}
	slices.Sort(rows)
	if distinct := len(slices.Compact(rows)); len(rows) != want || distinct != want || count != want {
		return fmt.Errorf("got %d rows, %d distinct rows and the count %d, want %d", len(rows), distinct, count, want)
	}
	return nil
}

func TestRepartitionUnderLoad(t *testing.T) {
	// Under the race detector, this load delays responses by more than three short intervals. The
	// nodes would then do nothing but reconnect.
	s := startSystem(&system{t: t, heartbeatInterval: time.Second}, 3)
	for _, test := range []struct {
		table, clause, bounds string
		at                    []partition.Value
	}{
		{rangeTable, "LESS THAN (16)", "16\nMAXVALUE", []partition.Value{middleKey}},
		{keyedTable, "RANGE COLUMNS(`k`)", "16\nMAXVALUE", []partition.Value{middleKey}},
		{hashTable, "PARTITIONS 8", strings.Repeat("NULL\n", 7) + "NULL", nil},
	} {
		s.exec("CREATE TABLE t " + test.table)
		var written atomic.Int64
		awaitWrites := func() {
			n := written.Load()
			s.eventually("the writer goes on", func() bool { return written.Load() > n+2 || t.Failed() })
		}
		stopWriter := s.writeOn(&written)
		stopReader := s.repeat(func() error { return s.checkInserts(0, written.Load()) })
		awaitWrites()
		s.split(test.at...)
		shown, bounds := s.query("SHOW CREATE TABLE t"), s.query("SELECT partition_description FROM information_schema.partitions")
		if !strings.Contains(shown, test.clause) || bounds != test.bounds {
			t.Errorf("after the split, the bounds are %q, and the table is %s", bounds, shown)
		}
		awaitWrites()
		s.merge()
		awaitWrites()
		stopReader()
		before := written.Load()
		if err := s.checkInserts(0, before); err != nil {
			t.Errorf("%s: %v", test.table, err)
		}

		stopReader = s.repeat(func() error { return s.checkInserts(0, 0) })
		s.exec("TRUNCATE TABLE t")
		after := written.Load() + 1
		awaitWrites()
		stopReader()
		stopWriter()
		if old, err := s.query(fmt.Sprint("SELECT COUNT(*) FROM t WHERE n < ", before)), s.checkInserts(after, written.Load()); old != "0" || err != nil {
			t.Errorf("%s: %s rows have survived the truncation; later rows: %v", test.table, old, err)
		}
		s.exec("DROP TABLE t")
	}
}

// TestMergeDuringAQuery merges regions that a query has read with regions that it has not.
func TestMergeDuringAQuery(t *testing.T) {
	s, ctx := start(t, 1), t.Context()
	s.exec("CREATE TABLE t " + hashTable)
	s.exec(insertKeys(1))
	c := cluster.New(cluster.Config{Client: s.client, ScanConcurrency: 1, Timeout: waitLimit})
	defer c.Close()
	table, err := c.Table(ctx, c.Name("public", "t"))
	if err != nil {
		t.Fatal(err)
	}
	// Both queries read at most two regions ahead of their callers.
	count, countErr := c.Reduce(ctx, table, nil, query.Query{Aggregates: []query.Aggregate{{Func: query.Count}}})
	scan, err := c.Scan(ctx, table, cluster.Query{Columns: table.Schema.GetColumns()[1:]})
	if err != nil || countErr != nil {
		t.Fatal(err, countErr)
	}
	defer count.Close()
	defer scan.Close()
	row, err := scan.Next()
	s.merge()
	var values []any
	for ; err == nil; row, err = scan.Next() {
		values = append(values, row...)
	}
	if !errors.Is(err, io.EOF) || !slices.Equal(values, slices.Repeat([]any{int64(1)}, keysPerInsert)) {
		t.Errorf("the scan returns %v, %v", values, err)
	}
	if group, err := count.Next(); err != nil || group.States[0].Count != keysPerInsert {
		t.Errorf("the count is %v, %v", group, err)
	}
}

func TestResponseIsLostBeforeASplit(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("package links needs Linux")
	}
	network := links.New()
	t.Cleanup(network.Close)
	network.RegisterProcess("frontend", os.Getpid())
	s := startSystem(&system{t: t, network: network}, 1)
	s.exec("CREATE TABLE t " + rangeTable)
	s.exec(insertKeys(0))
	network.PauseTraffic("d1", "frontend")
	written := make(chan error, 1)
	go func() {
		_, err := s.db.Exec(insertKeys(1))
		written <- err
	}()
	s.eventually("the datanode has the rows", func() bool {
		return s.query("SELECT table_rows FROM information_schema.partitions") == fmt.Sprint(2*keysPerInsert)
	})
	s.split(middleKey)
	network.ResetConnections("d1")
	network.ResumeTraffic("d1", "frontend")
	if err := errors.Join(<-written, s.checkInserts(0, 2)); err != nil {
		t.Error(err)
	}
}

func TestTruncateWaitsForOtherProcedures(t *testing.T) {
	s, ctx := start(t, 2), t.Context()
	s.exec("CREATE TABLE t " + keyedTable + " COMMENT 'replicas=1'")
	s.exec(insertKeys(0))
	move := func() *metasrvpb.Procedure {
		started, err := s.client.Cluster().StartProcedure(ctx, &metasrvpb.StartProcedureRequest{
			Procedure: &metasrvpb.StartProcedureRequest_MigrateRegion{MigrateRegion: &metasrvpb.MigrateRegion{RegionId: uint64(s.firstRegion())}},
		})
		if err != nil {
			t.Fatal(err)
		}
		return started.GetProcedure()
	}
	p := move()
	s.exec("TRUNCATE t")
	s.await(p, nil)
	if got := s.query("SELECT COUNT(*) FROM t"); got != "0" {
		t.Errorf("%s rows are left", got)
	}
	p, want := move(), error(client.ErrProcedureRolledBack)
	if _, err := s.client.Cluster().CancelProcedure(ctx, &metasrvpb.CancelProcedureRequest{ProcedureId: p.GetProcedureId()}); errors.Is(err, metasrv.ErrProcedureEnded) {
		want = nil
	}
	if err := s.client.AwaitProcedure(ctx, p); !errors.Is(err, want) {
		t.Errorf("after the cancellation: got %v, want %v", err, want)
	}
}

// BenchmarkSplitWait reports the longest statement of a writer and of a reader while a region with
// 262,144 rows and three replicas is split, and merged again.
func BenchmarkSplitWait(b *testing.B) {
	s := startSystem(&system{t: b, defaultTimes: true}, 3)
	s.exec("CREATE TABLE t " + keyedTable + " COMMENT 'replicas=3'")
	s.exec(insertKeys(0))
	var written atomic.Int64
	for written.Store(1); written.Load() < 1<<13; written.Add(written.Load()) {
		s.exec(fmt.Sprintf("INSERT INTO t SELECT k, n + %d FROM t WHERE n < %[1]d", written.Load()))
	}
	longest := map[string]time.Duration{}
	measure := func(name string, change func()) {
		stopWriter := s.writeOn(&written)
		stopReader := s.repeat(func() error { return s.db.QueryRow("SELECT n FROM t WHERE k = 1 AND n = 1").Scan(new(int)) })
		change()
		longest[name+"-write-ms"] = max(longest[name+"-write-ms"], stopWriter())
		longest[name+"-read-ms"] = max(longest[name+"-read-ms"], stopReader())
	}
	for b.Loop() {
		measure("split", func() { s.split(middleKey) })
		measure("merge", s.merge)
	}
	for unit, d := range longest {
		b.ReportMetric(float64(d.Milliseconds()), "max-"+unit)
	}
}
