package raftfsm

import (
	"context"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// entryTime is how long an entry takes in these tests. thinkTime is how long a client needs before
// its next command.
const (
	entryTime = 10 * time.Millisecond
	thinkTime = time.Millisecond
)

// runBatchLoad runs senders for a second against a proposer whose entries take entryTime each. It
// returns the size of each entry, and the total time between entries.
func runBatchLoad(t *testing.T, senders int, send func(ctx context.Context, propose func())) (sizes []int, delay time.Duration) {
	t.Helper()
	p := newProposer()
	running, stop := context.WithCancel(t.Context())
	var ended time.Time
	var proposer, clients sync.WaitGroup
	proposer.Go(func() {
		p.run(running, noDistance, func(b *batch) func() {
			if !ended.IsZero() {
				delay += time.Since(ended)
			}
			sizes = append(sizes, b.commands)
			return func() {
				time.Sleep(entryTime)
				ended = time.Now()
			}
		})
	})
	loaded, end := context.WithTimeout(t.Context(), time.Second)
	defer end()
	put := &state.Proposal{Kind: storagepb.CommandKind_COMMAND_KIND_PUT, Payload: &storagepb.Put{Key: []byte("k")}}
	for range senders {
		clients.Go(func() {
			send(loaded, func() {
				b, _, err := p.add(t.Context(), put)
				if err == nil {
					<-b.done
				}
			})
		})
	}
	clients.Wait()
	stop()
	proposer.Wait()
	return sizes, delay
}

// closedLoopSender returns a sender that sends its next command thinkTime after the last response.
// The clients begin at different times.
func closedLoopSender() func(ctx context.Context, propose func()) {
	var mu sync.Mutex
	n := time.Duration(0)
	return func(ctx context.Context, propose func()) {
		mu.Lock()
		n++
		later := n * thinkTime / 4
		mu.Unlock()
		for time.Sleep(later); ctx.Err() == nil; time.Sleep(thinkTime) {
			propose()
		}
	}
}

func total(sizes []int) (sum int) {
	for _, n := range sizes {
		sum += n
	}
	return sum
}

func TestClientsOfAnEntryAreGathered(t *testing.T) {
	for _, clients := range []int{32, 64, 256} {
		synctest.Test(t, func(t *testing.T) {
			sizes, _ := runBatchLoad(t, clients, closedLoopSender())
			if len(sizes) < 50 {
				t.Fatalf("%d entries in a second", len(sizes))
			}
			late := sizes[len(sizes)/2 : len(sizes)-2]
			if mean := total(late) / len(late); mean < clients*15/16 {
				t.Errorf("%d commands an entry of %d clients: %v", mean, clients, sizes)
			}
		})
	}
}

// On a busy CPU, clients return one after another, which takes longer than a commit.
func TestClientsThatShareACPUAreGathered(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const clients = 400
		cpu := make(chan struct{}, 1)
		sizes, _ := runBatchLoad(t, clients, func(ctx context.Context, propose func()) {
			for ctx.Err() == nil {
				cpu <- struct{}{}
				time.Sleep(80 * time.Microsecond)
				<-cpu
				propose()
			}
		})
		late := sizes[len(sizes)/2 : len(sizes)-2]
		if mean := total(late) / len(late); mean < clients*7/8 {
			t.Errorf("%d commands an entry of %d clients: %v", mean, clients, sizes)
		}
	})
}

func TestLoneClientIsNotDelayed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		sizes, delay := runBatchLoad(t, 1, closedLoopSender())
		if len(sizes) < 85 || delay > time.Duration(len(sizes)+1)*thinkTime {
			t.Errorf("%d entries, %v between them: %v", len(sizes), delay, sizes)
		}
	})
}

// openLoopSender returns a sender that sends commands at fixed times, without waiting for
// responses.
func openLoopSender(period time.Duration) func(ctx context.Context, propose func()) {
	return func(ctx context.Context, propose func()) {
		var under sync.WaitGroup
		for ; ctx.Err() == nil; time.Sleep(period) {
			under.Go(propose)
		}
		under.Wait()
	}
}

func TestFewCommandsAreNotDelayed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		sizes, delay := runBatchLoad(t, 1, openLoopSender(2*thinkTime))
		if len(sizes) < 95 || delay > 0 {
			t.Errorf("%d entries, %v between them: %v", len(sizes), delay, sizes)
		}
	})
}

// At 4,000 a second, commands that don't depend on responses wait for one more entry at most.
func TestCommandsThatComeByThemselvesWaitForOneEntry(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		sizes, delay := runBatchLoad(t, 1, openLoopSender(thinkTime/4))
		if len(sizes) < 40 || delay > time.Duration(len(sizes))*entryTime {
			t.Errorf("%d entries, %v between them: %v", len(sizes), delay, sizes)
		}
	})
}

func TestClientsThatDoNotComeBackAreNotAwaited(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newProposer()
		began := time.Now()
		for range 200 {
			p.delayBatch(t.Context(), 100, entryTime)
		}
		if waited := time.Since(began); waited > 10*entryTime {
			t.Errorf("waited %v", waited)
		}
	})
}

func TestFullEntryIsNotDelayed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newProposer()
		large := &state.Proposal{Kind: storagepb.CommandKind_COMMAND_KIND_PUT, Payload: &storagepb.Put{Value: make([]byte, targetBatchBytes/2)}}
		if _, _, err := p.add(t.Context(), large); err != nil {
			t.Fatal(err)
		}
		var gathered sync.WaitGroup
		began := time.Now()
		gathered.Go(func() { p.delayBatch(t.Context(), 100, entryTime) })
		synctest.Wait()
		if _, _, err := p.add(t.Context(), large); err != nil {
			t.Fatal(err)
		}
		gathered.Wait()
		if waited := time.Since(began); waited > 0 {
			t.Errorf("waited %v", waited)
		}
	})
}

func TestEntryFullOfSmallCommandsIsNotDelayed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newProposer()
		small := &state.Proposal{Kind: storagepb.CommandKind_COMMAND_KIND_PUT, Payload: &storagepb.Put{Key: []byte("k")}}
		for range maxBatchCommands {
			if _, _, err := p.add(t.Context(), small); err != nil {
				t.Fatal(err)
			}
		}
		began := time.Now()
		p.delayBatch(t.Context(), maxBatchCommands, entryTime)
		if waited := time.Since(began); waited > 0 {
			t.Errorf("waited %v", waited)
		}
	})
}
