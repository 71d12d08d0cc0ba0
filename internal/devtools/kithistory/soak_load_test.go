package kithistory

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/metasrv/metasrv/internal/devtools/keyhistory"
	"github.com/metasrv/metasrv/internal/loadgen"
)

const (
	// dataBytes is the size of the table if no key is deleted.
	dataBytes = coldKeys * coldValueBytes
	// The load is paced, so that the soak leaves the processors to other work.
	soakBytesPerSecond = 3 * megabyte
	soakWriters        = 8
	soakHotClients     = 4
	soakHotPause       = 300 * time.Millisecond
	// deleteEvery is the number of writes of cold keys for each delete.
	deleteEvery = 10
)

func (s *soak) newFrontend(id int) *frontend {
	db, err := s.NewClient()
	must(s.t, err)
	s.t.Cleanup(func() { _ = db.Close() })
	return &frontend{id: id, db: db, history: s.history, random: rand.New(rand.NewPCG(s.random.Uint64(), 0))}
}

// startHotClients starts the clients that compete for a few keys. They write few bytes.
func (s *soak) startHotClients() (stop func()) {
	ctx, cancel := context.WithCancel(s.t.Context())
	var clients sync.WaitGroup
	for id := range soakHotClients {
		f := s.newFrontend(id)
		clients.Go(func() {
			for n := 0; loadgen.Sleep(ctx, time.Duration(f.random.Int64N(int64(soakHotPause)))); n++ {
				s.requests.RLock()
				f.useHotKey(ctx, fmt.Sprint(id, "-", n))
				s.requests.RUnlock()
			}
		})
	}
	return func() {
		cancel()
		clients.Wait()
	}
}

// overwrite puts and deletes cold keys until the values add up to bytes. The steps count bytes and
// not seconds, so a slow machine doesn't change what a datanode misses.
func (s *soak) overwrite(bytes int64) {
	const batchBytes = soakWriters * coldValueBytes
	pace := time.NewTicker(time.Second * batchBytes / soakBytesPerSecond)
	defer pace.Stop()
	for range bytes / batchBytes {
		<-pace.C
		var batch errgroup.Group
		for _, f := range s.writers {
			n := s.coldValues
			s.coldValues++
			batch.Go(func() error { return f.putAndDelete(s.t.Context(), n) })
		}
		must(s.t, batch.Wait())
		s.reportIfDue()
	}
}

// putAndDelete puts the nth cold value, and sometimes deletes a key. It retries until the timeout.
func (f *frontend) putAndDelete(ctx context.Context, n int) error {
	ctx, cancel := context.WithTimeout(ctx, soakTimeout)
	defer cancel()
	if n%deleteEvery == 0 {
		key := f.coldKey()
		if _, err := f.read(ctx, key); err == nil {
			f.write(ctx, key, keyhistory.Operation{Kind: keyhistory.Delete})
		}
	}
	for attempt := 0; ; attempt++ {
		err := f.useColdKey(ctx, fmt.Sprint("cold-", n, "-", attempt))
		if err == nil || !loadgen.Sleep(ctx, time.Second) {
			return err
		}
	}
}
