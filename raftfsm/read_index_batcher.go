package raftfsm

import (
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/raftfsm/internal/clock"
	"github.com/metasrv/metasrv/raftfsm/internal/mesh"
	"github.com/metasrv/metasrv/raftfsm/peernet"
)

const (
	// roundsPerRoundTrip is how many rounds may begin in one round trip of the network.
	roundsPerRoundTrip = 16
	// maxRounds limits the rounds in progress, and so the connections to each member. A round may
	// take two round trips.
	maxRounds = 2 * roundsPerRoundTrip
)

// readIndexRound is one read index request, shared by all readers that were waiting when it
// started.
type readIndexRound struct {
	done chan struct{}
	// links are the connections that the round has to itself while it runs.
	links memberLinks
	// The other fields may be read once done is closed.
	began clock.Instant
	index uint64
	err   error
}

// memberLinks has a connection for each member. A member serves the requests of a connection in
// turn, so rounds that overlap don't share one.
type memberLinks map[raft.ServerID]*peernet.Link

func (m memberLinks) to(client *peernet.Client, id raft.ServerID) *peernet.Link {
	if m[id] == nil {
		m[id] = &peernet.Link{Client: client}
	}
	return m[id]
}

// readIndexBatcher groups readers into rounds. Callers that arrive between the starts of two rounds
// share the second one. Rounds overlap if the members are far apart.
type readIndexBatcher struct {
	// exchange runs a round. roundTrip returns the time that the network needs for it.
	exchange  func(*readIndexRound)
	roundTrip func() time.Duration
	// slots has an element for each round in progress.
	slots chan struct{}

	mu          sync.Mutex
	dispatching bool
	next        *readIndexRound
	// idle has the connections that no round uses, the most recently used last.
	idle []memberLinks
	// closed is set by close. No new rounds are accepted afterwards.
	closed bool
	wg     sync.WaitGroup
}

func newReadIndexBatcher(exchange func(*readIndexRound), roundTrip func() time.Duration) *readIndexBatcher {
	return &readIndexBatcher{exchange: exchange, roundTrip: roundTrip, slots: make(chan struct{}, maxRounds)}
}

// joinNextRound returns the next round that has not started yet, and schedules it if necessary.
func (b *readIndexBatcher) joinNextRound() *readIndexRound {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.closed {
		r := &readIndexRound{done: make(chan struct{}), err: metasrv.ErrNotReady.With("this member is stopping")}
		close(r.done)
		return r
	}
	if b.next == nil {
		b.next = &readIndexRound{done: make(chan struct{})}
	}
	if !b.dispatching {
		b.dispatching = true
		b.wg.Go(b.dispatch)
	}
	return b.next
}

// dispatch starts rounds while readers wait.
func (b *readIndexBatcher) dispatch() {
	for {
		b.slots <- struct{}{}
		r := b.takeNext()
		if r == nil {
			<-b.slots
			return
		}
		roundTrip := b.roundTrip()
		if roundTrip < mesh.MinPipelinedRoundTrip {
			b.run(r)
			continue
		}
		b.wg.Go(func() { b.run(r) })
		time.Sleep(roundTrip / roundsPerRoundTrip)
	}
}

// takeNext closes the next round to further readers and returns it. If there is none, it ends the
// dispatching.
func (b *readIndexBatcher) takeNext() *readIndexRound {
	b.mu.Lock()
	defer b.mu.Unlock()
	r := b.next
	b.next = nil
	b.dispatching = r != nil
	if r == nil {
		return nil
	}
	if n := len(b.idle); n > 0 {
		r.links = b.idle[n-1]
		b.idle = b.idle[:n-1]
	} else {
		r.links = memberLinks{}
	}
	return r
}

func (b *readIndexBatcher) run(r *readIndexRound) {
	r.began = clock.Now()
	b.exchange(r)
	b.mu.Lock()
	b.idle = append(b.idle, r.links)
	b.mu.Unlock()
	<-b.slots
	close(r.done)
}

// close rejects new rounds, waits for the pending ones, and closes the connections.
func (b *readIndexBatcher) close() {
	b.mu.Lock()
	b.closed = true
	b.mu.Unlock()
	b.wg.Wait()
	b.closeIdleLinks()
}

func (b *readIndexBatcher) closeIdleLinks() {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, links := range b.idle {
		for _, link := range links {
			link.Close()
		}
	}
	b.idle = nil
}
