package engine

import (
	"context"
	"io"
	"log/slog"
	"net"
	"testing"

	"github.com/metasrv/metasrv/examples/tsdb/frontend/cluster"
)

// heldStore holds its only write until release is closed.
type heldStore struct {
	Store
	writing, release chan struct{}
}

func (s heldStore) Write(ctx context.Context, _ ...cluster.Insert) error {
	close(s.writing)
	select {
	case <-s.release:
	case <-ctx.Done():
	}
	return ctx.Err()
}

func TestShutdownWaitsForStatements(t *testing.T) {
	for _, inTime := range []bool{true, false} {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		store := heldStore{newMemoryStore(), make(chan struct{}), make(chan struct{})}
		s, err := New(l, store, Encryption{}, slog.New(slog.DiscardHandler))
		if err != nil {
			t.Fatal(err)
		}
		go func() { _ = s.Serve() }()
		idle, err := net.Dial("tcp", l.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		if _, err := idle.Read(make([]byte, 1)); err != nil {
			t.Fatal(err)
		}
		db := open(t, l.Addr().String())
		exec(t, db, "CREATE TABLE m (ts TIMESTAMP(6) NOT NULL, v DOUBLE, PRIMARY KEY (ts))")
		inserted, stopped := make(chan error), make(chan error)
		go func() {
			_, err := db.Exec("INSERT INTO m VALUES ('2024-01-01', 1)")
			inserted <- err
		}()
		<-store.writing

		ctx, cancel := context.WithCancel(t.Context())
		go func() { stopped <- s.Shutdown(ctx) }()
		_, _ = io.Copy(io.Discard, idle) // until the server closes it
		_ = idle.Close()
		if inTime {
			close(store.release)
		} else {
			cancel()
		}
		if err := <-inserted; (err == nil) != inTime {
			t.Errorf("in time: %t, error of the statement: %v", inTime, err)
		}
		if err := <-stopped; err != nil {
			t.Error(err)
		}
		cancel()
	}
}
