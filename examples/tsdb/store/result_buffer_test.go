package store_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/metasrv/metasrv"
	tsdbpb "github.com/metasrv/metasrv/examples/tsdb/proto/tsdb/v1"
	"github.com/metasrv/metasrv/examples/tsdb/store"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// documents returns a schema for rows of 100 KB. A few dozen of them exceed the memory limit of a
// query result.
func documents() *metasrvpb.TableSchema {
	return &metasrvpb.TableSchema{
		Columns: []*metasrvpb.Column{column("id", typeInt), column("body", typeString)}, PrimaryKey: []string{"id"},
	}
}

func writeDocuments(t *testing.T, r *store.Replica, version string) {
	t.Helper()
	for i := range 100 {
		write(t, r, fmt.Sprint(version, i), rowsOf(t, documents(), []any{int64(i), strings.Repeat(version, 100_000)}))
	}
}

// pausedReaders has queries whose readers take only the first rows. They take the rest when goOn is
// closed.
type pausedReaders struct {
	begun, goOn chan struct{}
	reading     sync.WaitGroup
}

func pauseReaders(t *testing.T, r *store.Replica, count int, want string) *pausedReaders {
	t.Helper()
	p := &pausedReaders{begun: make(chan struct{}), goOn: make(chan struct{})}
	for range count {
		p.reading.Go(func() {
			rows, first := 0, true
			err := r.Query(t.Context(), &tsdbpb.QueryRequest{Columns: []string{"body"}}, func(b *tsdbpb.RowBatch) error {
				if first {
					first = false
					p.begun <- struct{}{}
					<-p.goOn
				}
				for _, body := range b.GetColumns()[0].GetStrings() {
					if !strings.HasPrefix(body, want) {
						t.Errorf("the response has a row of %q that was written after the query had begun", body[:1])
					}
					rows++
				}
				return nil
			})
			if err != nil || rows != 100 {
				t.Errorf("a reader that paused got %d of 100 rows, %v", rows, err)
			}
		})
	}
	for range count {
		<-p.begun
	}
	return p
}

// TestPausedReadersStopNobody checks that paused readers don't block other queries, counts or
// writes. SQLite must still be able to empty its write-ahead log.
func TestPausedReadersStopNobody(t *testing.T) {
	t.Parallel()
	for name, spool := range map[string]int64{"spooled": 0, "no space for spools": 1} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			folder := t.TempDir()
			s, err := store.Open(t.Context(), store.Config{Folder: folder, NodeID: 1, SpoolBytes: spool})
			if err != nil {
				t.Fatal(err)
			}
			defer func() {
				if err := s.Close(); err != nil {
					t.Error(err)
				}
			}()
			r := create(t, s, definition(documents()))
			writeDocuments(t, r, "a")
			paused := pauseReaders(t, r, 8, "a")
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			if n, err := r.ApproxRowCount(ctx); n != 100 || err != nil {
				t.Errorf("%d rows are counted, %v; want 100", n, err)
			}
			rows := 0
			if err := r.Query(ctx, &tsdbpb.QueryRequest{}, func(b *tsdbpb.RowBatch) error {
				rows += int(b.GetRowCount())
				return nil
			}); err != nil || rows != 100 {
				t.Errorf("another query got %d of 100 rows, %v", rows, err)
			}
			for range 3 {
				writeDocuments(t, r, "b")
			}
			log, err := os.Stat(filepath.Join(folder, r.File()+"-wal"))
			if err != nil {
				t.Fatal(err)
			}
			// The test wrote 30 MB of rows, and the region's log has them again.
			if spool == 0 && log.Size() > 20<<20 {
				t.Errorf("SQLite's log has %d MiB, because a reader paused", log.Size()>>20)
			}
			close(paused.goOn)
			paused.reading.Wait()
		})
	}
}

// openWithoutSpools returns a store that keeps results for slow readers only in memory.
func openWithoutSpools(t *testing.T) *store.Store {
	t.Helper()
	s, err := store.Open(t.Context(), store.Config{Folder: t.TempDir(), NodeID: 1, SpoolBytes: 1})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := s.Close(); err != nil {
			t.Error(err)
		}
	})
	return s
}

// TestDropEndsQueries checks that dropping a replica ends its queries with ErrNotFound. Then the
// caller knows that another replica may serve the query.
func TestDropEndsQueries(t *testing.T) {
	t.Parallel()
	s := openWithoutSpools(t)
	r := create(t, s, definition(documents()))
	writeDocuments(t, r, "a")
	begun, goOn, ended := make(chan struct{}), make(chan struct{}), make(chan error, 1)
	go func() {
		var once sync.Once
		ended <- r.Query(t.Context(), &tsdbpb.QueryRequest{Columns: []string{"body"}}, func(*tsdbpb.RowBatch) error {
			once.Do(func() {
				close(begun)
				<-goOn
			})
			return nil
		})
	}()
	<-begun
	if existed, err := s.Drop(t.Context(), region, 7, 2); !existed || err != nil {
		t.Errorf("existed %t, %v", existed, err)
	}
	close(goOn)
	if err := <-ended; !errors.Is(err, store.ErrNotFound) {
		t.Errorf("the query ends with %v, want ErrNotFound", err)
	}
}

// TestTooManyPausedReaders checks that a query fails if too many queries already wait for their
// readers.
func TestTooManyPausedReaders(t *testing.T) {
	t.Parallel()
	s := openWithoutSpools(t)
	r := create(t, s, definition(documents()))
	writeDocuments(t, r, "a")
	s.PauseQueries()
	err := r.Query(t.Context(), &tsdbpb.QueryRequest{Columns: []string{"body"}}, func(*tsdbpb.RowBatch) error {
		for deadline := time.Now().Add(time.Minute); r.InUse(); time.Sleep(time.Millisecond) {
			if time.Now().After(deadline) {
				return errors.New("the query goes on")
			}
		}
		return nil
	})
	if !errors.Is(err, metasrv.ErrNotReady) {
		t.Errorf("the query ends with %v, want ErrNotReady", err)
	}
}
