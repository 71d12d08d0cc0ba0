package cluster_test

import (
	"context"
	"errors"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/metasrv/metasrv"

	"github.com/metasrv/metasrv/examples/tsdb/frontend/cluster"
)

// withLongTimeout returns a Cluster whose writes have a very long timeout.
func withLongTimeout(t *testing.T, b *fixture) *cluster.Cluster {
	t.Helper()
	return b.another(t, cluster.Config{Timeout: time.Hour})
}

// largeWrites starts n writes of 1 MiB each. end cancels them and waits for them.
func largeWrites(t *testing.T, c *cluster.Cluster, to *cluster.Table, n int) (outcomes <-chan error, end func()) {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	all := make(chan error, n)
	var writing sync.WaitGroup
	for range n {
		writing.Go(func() {
			all <- c.Write(ctx, cluster.Insert{Table: to, Rows: [][]any{{int64(1), strings.Repeat("x", 1<<20)}}})
		})
	}
	end = func() {
		cancel()
		writing.Wait()
	}
	t.Cleanup(end)
	return all, end
}

// TestTooManyWritesAreRefused checks that writes are refused at once if the database can't store
// them in time. The error has a retry delay.
func TestTooManyWritesAreRefused(t *testing.T) {
	b := begin(t, 1)
	table, n := create(t, b, 1, 1), b.nodes[0]
	n.set(func() { n.stuck = true })
	outcomes, end := largeWrites(t, withLongTimeout(t, b), table, 40)
	for range 20 {
		err := <-outcomes
		refusal, ok := errors.AsType[*cluster.OverloadedError](err)
		if !ok || !errors.Is(err, metasrv.ErrOverloaded) || refusal.RetryAfter < time.Second {
			t.Fatalf("a write that is one too many: %v, want OverloadedError", err)
		}
	}
	end()
	n.set(func() { n.stuck = false })
	if err := b.Write(t.Context(), cluster.Insert{Table: table, Rows: rows(1)}); err != nil {
		t.Errorf("write after the others have given up: %v", err)
	}
}

// TestSampleShowsTheFullRegion checks that some rows are enough to see that a write would be
// refused. Writes for the other regions of the table are not.
func TestSampleShowsTheFullRegion(t *testing.T) {
	b := begin(t, 1)
	table, c := create(t, b, 4, 1), withLongTimeout(t, b)
	sample := func(key int64) error {
		return c.Overloaded(t.Context(), 1<<20, cluster.Insert{Table: table, Rows: [][]any{{key, "x"}}})
	}
	if err := sample(1); err != nil || c.Busy(1<<20) {
		t.Fatalf("before any write: %v", err)
	}
	b.nodes[0].set(func() { b.nodes[0].stuck = true })
	outcomes, _ := largeWrites(t, c, table, 40)
	for range 20 {
		if err := <-outcomes; !errors.Is(err, metasrv.ErrOverloaded) {
			t.Fatal(err)
		}
	}
	if err := sample(1); !errors.Is(err, metasrv.ErrOverloaded) || !c.Busy(1<<20) {
		t.Errorf("a write to the full region: %v", err)
	}
	refused := 0
	for key := range int64(100) {
		if sample(key) != nil {
			refused++
		}
	}
	if refused > 50 {
		t.Errorf("%d of 100 rows of four regions are refused, but only one region is full", refused)
	}
}

// TestBrokenRegionHoldsUpNobody checks that writes to a region go on while many clients write to a
// region that takes nothing. If each write had to wait for a write to the other region, all of them
// would take minutes.
func TestBrokenRegionHoldsUpNobody(t *testing.T) {
	for name, fail := range map[string]func(context.Context) error{
		"overloaded": refuses("OVERLOADED"), "without a lease": refuses("NO_LEASE"), "hangs": hangs,
	} {
		t.Run(name, func(t *testing.T) {
			b := begin(t, 1)
			patient := withLongTimeout(t, b)
			healthy, broken := createOther(t, b), create(t, b, 1, 1)
			b.nodes[0].set(func() {
				b.nodes[0].broken = map[metasrv.RegionID]func(context.Context) error{metasrv.NewRegionID(broken.ID, 0): fail}
			})
			for range 20 {
				writeAgainAndAgain(t, patient, broken)
			}
			const writes = 30
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			rows := [][]any{{int64(1), strings.Repeat("x", 100<<10)}}
			for i := range writes {
				if err := patient.Write(ctx, cluster.Insert{Table: healthy, Rows: rows}); err != nil {
					t.Fatalf("write %d to another region: %v", i, err)
				}
			}
		})
	}
}

// createOther creates a table with one region and another name than the table of create.
func createOther(t *testing.T, b *fixture) *cluster.Table {
	t.Helper()
	other := newTable(b, 1, 1)
	other.Name = b.Name("public", "other")
	if err := b.CreateTable(t.Context(), other); err != nil {
		t.Fatal(err)
	}
	table, err := b.Table(t.Context(), other.Name)
	if err != nil {
		t.Fatal(err)
	}
	return table
}

// writeAgainAndAgain writes rows of 256 KiB until the test ends. After a refusal it pauses briefly.
func writeAgainAndAgain(t *testing.T, c *cluster.Cluster, to *cluster.Table) {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	rows := [][]any{{int64(1), strings.Repeat("x", 256<<10)}}
	var writing sync.WaitGroup
	writing.Go(func() {
		for ctx.Err() == nil {
			_ = c.Write(ctx, cluster.Insert{Table: to, Rows: rows}) // it fails
			select {
			case <-ctx.Done():
			case <-time.After(100 * time.Millisecond):
			}
		}
	})
	t.Cleanup(writing.Wait)
	t.Cleanup(cancel)
}
