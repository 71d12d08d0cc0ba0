package store_test

import (
	"bytes"
	"runtime/pprof"
	"sync"
	"testing"
	"time"

	tsdbpb "github.com/metasrv/metasrv/examples/tsdb/proto/tsdb/v1"
)

// TestWaitingQueriesHoldNoThreads checks that queries take an operating system thread only when
// they have a slot. Thousands of waiting queries would otherwise reach Go's limit for threads.
func TestWaitingQueriesHoldNoThreads(t *testing.T) {
	const queries = 100
	r := create(t, open(t, t.TempDir()), definition(keyed()))
	free := r.OccupySlots()
	before := pprof.Lookup("threadcreate").Count()
	var running sync.WaitGroup
	for range queries {
		running.Go(func() {
			if err := r.Query(t.Context(), &tsdbpb.QueryRequest{Columns: []string{"host"}}, func(*tsdbpb.RowBatch) error { return nil }); err != nil {
				t.Error(err)
			}
		})
	}
	for deadline := time.Now().Add(time.Minute); waiting(t) < queries; time.Sleep(time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatalf("%d queries wait, want %d", waiting(t), queries)
		}
	}
	if more := pprof.Lookup("threadcreate").Count() - before; more > queries/2 {
		t.Errorf("%d waiting queries need %d threads", queries, more)
	}
	free()
	running.Wait()
}

// waiting returns the number of queries that wait for a slot.
func waiting(t *testing.T) int {
	var stacks bytes.Buffer
	if err := pprof.Lookup("goroutine").WriteTo(&stacks, 2); err != nil {
		t.Fatal(err)
	}
	return bytes.Count(stacks.Bytes(), []byte("store.(*querySlot).acquire("))
}
