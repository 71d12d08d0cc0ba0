package datanode

import (
	"database/sql"
	"errors"
	"math"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/examples/tsdb/batch"
	"github.com/metasrv/metasrv/examples/tsdb/internal/pagesums"
	"github.com/metasrv/metasrv/examples/tsdb/processor"
	tsdbpb "github.com/metasrv/metasrv/examples/tsdb/proto/tsdb/v1"
	"github.com/metasrv/metasrv/examples/tsdb/store"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// newEndlessReplica returns a replica with so many rows that counting them never ends.
func newEndlessReplica(t *testing.T, s *Service) *store.Replica {
	t.Helper()
	schema := &metasrvpb.TableSchema{PrimaryKey: []string{"k"}, Columns: []*metasrvpb.Column{{Name: "k", Type: metasrvpb.DataType_DATA_TYPE_INT64}}}
	r, err := s.store.Create(t.Context(), &tsdbpb.CreateRegionRequest{
		Route:       &tsdbpb.Route{RegionId: uint64(testRegion), ReplicaId: 10, LeaderEpoch: 3},
		ConfVersion: 1, Role: leaderRole, TableName: testTable.GetTableName(), Schema: schema,
	})
	if err != nil {
		t.Fatal(err)
	}
	b := batch.New(schema.GetColumns())
	if err := b.Append([]any{int64(1)}); err != nil {
		t.Fatal(err)
	}
	if _, err := r.Append(t.Context(), 3, []store.Write{{ID: []byte("1"), Rows: b.Take()}}, false, 0); err != nil {
		t.Fatal(err)
	}
	db, err := sql.Open("sqlite", filepath.Join(s.store.Path(), r.File())+"?vfs="+pagesums.VFS)
	if err != nil {
		t.Fatal(err)
	}
	for _, statement := range []string{
		"ALTER TABLE data RENAME TO former",
		"CREATE VIEW data AS WITH RECURSIVE n (i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n) SELECT i FROM n",
	} {
		if _, err := db.ExecContext(t.Context(), statement); err != nil {
			t.Fatal(err)
		}
	}
	if err := db.Close(); err != nil {
		t.Fatal(err)
	}
	return r
}

// inTime fails the test if do doesn't return in time.
func inTime(t *testing.T, what string, do func()) {
	t.Helper()
	done := make(chan struct{})
	go func() {
		defer close(done)
		do()
	}()
	select {
	case <-done:
	case <-time.After(time.Minute):
		t.Fatalf("%s doesn't end", what)
	}
}

// TestManyRowsHoldUpNothing checks that a long count of rows delays neither heartbeats, nor the
// status of the node, nor dropping the replica.
func TestManyRowsHoldUpNothing(t *testing.T) {
	t.Parallel()
	s := newTestService(t)
	s.manager.Start()
	r := newEndlessReplica(t, s)
	counted := make(chan error, 1)
	go func() {
		_, err := r.ApproxRowCount(t.Context())
		counted <- err
	}()
	inTime(t, "a heartbeat", func() {
		if stats := s.manager.Report().RegionStats; len(stats) != 1 || stats[0].GetApproximateRows() != 1 {
			t.Errorf("reported: %v", stats)
		}
	})
	inTime(t, "the status", func() {
		if status, err := s.Status(t.Context(), &tsdbpb.StatusRequest{}); err != nil || status.GetReplicas()[0].GetApproximateRows() != 1 {
			t.Errorf("status: %v, %v", status, err)
		}
	})
	inTime(t, "a drop", func() {
		if got, err := s.DropRegion(t.Context(), &tsdbpb.DropRegionRequest{RegionId: uint64(testRegion), ReplicaId: 10, LeaderEpoch: 3}); !got.GetExisted() || err != nil {
			t.Errorf("drop: %v, %v", got, err)
		}
	})
	if err := <-counted; !errors.Is(err, store.ErrNotFound) {
		t.Errorf("count of a replica that was dropped: %v, want ErrNotFound", err)
	}
}

// TestSpeed checks that a slow datanode reports a smaller capacity, and how busy it is for its
// speed.
func TestSpeed(t *testing.T) {
	t.Parallel()
	full, tenth := hostCapacity(t.Context(), t.TempDir(), 1), hostCapacity(t.Context(), t.TempDir(), 0.1)
	if full.GetCcusPerSecond() != 1000 || tenth.GetCcusPerSecond() != 100 ||
		tenth.GetRcusPerSecond() != full.GetRcusPerSecond()/10 || tenth.GetWcusPerSecond() != full.GetWcusPerSecond()/10 {
		t.Errorf("capacities at full speed and at a tenth: %v, %v", full, tenth)
	}
	synctest.Test(t, func(t *testing.T) {
		p := processor.New(0.1)
		stat := &metasrvpb.NodeStat{}
		gauges := newHostMetrics(t.Context(), p)
		work := p.Begin()
		for sum, i := 0, 0; i < 10_000_000; i++ {
			sum += i
		}
		work.End(t.Context())
		if gauges.fillNodeStat(t.Context(), stat); stat.GetCpuUsage() < 0.99 {
			t.Errorf("a datanode that had always work reports a CPU usage of %.2f", stat.GetCpuUsage())
		}
	})
	for _, speed := range []float64{-0.1, 1.1, math.NaN()} {
		c := Config{NodeID: 1, DataDir: t.TempDir(), Listen: "127.0.0.1:0", Metasrv: []string{"127.0.0.1:1"}, Speed: speed}
		if err := c.Validate(); !errors.Is(err, metasrv.ErrInvalidArgument) {
			t.Errorf("speed %g: %v", speed, err)
		}
	}
}

func TestSizeOfIdleReplicaIsCachedLonger(t *testing.T) {
	c := cachedSize{measuredAt: time.Unix(1, 0), logEnd: store.Position{Seq: 1}}
	for _, test := range []struct {
		age  time.Duration
		seq  uint64
		want bool
	}{{0, 2, false}, {sizeCacheTTL, 2, true}, {sizeCacheTTL, 1, false}, {idleSizeCacheTTL, 1, true}} {
		if got := c.hasExpired(c.measuredAt.Add(test.age), store.Position{Seq: test.seq}); got != test.want {
			t.Errorf("%+v: expired: %t", test, got)
		}
	}
}
