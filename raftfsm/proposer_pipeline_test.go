package raftfsm

import (
	"context"
	"errors"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/metasrv/metasrv"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// While nothing commits, a few entries are in flight, and the other commands wait in the queue.
func TestEntriesInFlightAreLimited(t *testing.T) {
	for _, test := range []struct{ valueBytes, want int }{{1, maxEntriesInFlight}, {maxBytesInFlight / 4, 4}} {
		synctest.Test(t, func(t *testing.T) {
			p := newProposer()
			ctx, stop := context.WithCancel(t.Context())
			commit := make(chan struct{})
			submitted := 0
			var running sync.WaitGroup
			running.Go(func() {
				p.run(ctx, func() time.Duration { return 30 * time.Millisecond }, func(*batch) func() {
					submitted++
					return func() { <-commit }
				})
			})
			var batches []*batch
			put := &state.Proposal{Kind: storagepb.CommandKind_COMMAND_KIND_PUT, Payload: &storagepb.Put{Value: make([]byte, test.valueBytes)}}
			for range 3 * test.want {
				b, _, err := p.add(t.Context(), put)
				if err != nil {
					t.Fatal(err)
				}
				batches = append(batches, b)
				time.Sleep(10 * time.Millisecond)
			}
			stop()
			close(commit)
			running.Wait()
			if submitted != test.want {
				t.Errorf("%d entries of %d bytes were submitted, want %d", submitted, test.valueBytes, test.want)
			}
			for i, b := range batches {
				if <-b.done; errors.Is(b.err, metasrv.ErrNotReady) != (i >= test.want) {
					t.Errorf("after the stop, command %d has the error %v", i, b.err)
				}
			}
		})
	}
}
