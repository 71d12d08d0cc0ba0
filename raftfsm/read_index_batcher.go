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
	roundsPerRoundTrip = 8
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
func (rs *readIndexBatcher) joinNextRound() *readIndexRound {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	if rs.closed {
		r := &readIndexRound{done: make(chan struct{}), err: metasrv.ErrNotReady.With("this member is stopping")}
		close(r.done)
		return r
	}
	if rs.next == nil {
		rs.next = &readIndexRound{done: make(chan struct{})}
	}
	if !rs.dispatching {
		rs.dispatching = true
		rs.wg.Go(rs.dispatch)
	}
	return rs.next
}

// dispatch starts rounds while readers wait.
func (rs *readIndexBatcher) dispatch() {
	for {
		rs.slots <- struct{}{}
		r := rs.takeNext()
		if r == nil {
			<-rs.slots
			return
		}
		roundTrip := rs.roundTrip()
		if roundTrip < mesh.MinPipelinedRoundTrip {
			rs.run(r)
			continue
		}
		rs.wg.Go(func() { rs.run(r) })
		time.Sleep(roundTrip / roundsPerRoundTrip)
	}
}

// takeNext closes the next round to further readers and returns it. If there is none, it ends the
// dispatching.
func (rs *readIndexBatcher) takeNext() *readIndexRound {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	r := rs.next
	rs.next = nil
	rs.dispatching = r != nil
	if r == nil {
		return nil
	}
	if n := len(rs.idle); n > 0 {
		r.links = rs.idle[n-1]
		rs.idle = rs.idle[:n-1]
	} else {
		r.links = memberLinks{}
	}
	return r
}

func (rs *readIndexBatcher) run(r *readIndexRound) {
	r.began = clock.Now()
	rs.exchange(r)
	rs.mu.Lock()
	rs.idle = append(rs.idle, r.links)
	rs.mu.Unlock()
	<-rs.slots
	close(r.done)
}

// close rejects new rounds, waits for the pending ones, and closes the connections.
func (rs *readIndexBatcher) close() {
	rs.mu.Lock()
	rs.closed = true
	rs.mu.Unlock()
	rs.wg.Wait()
	rs.closeIdleLinks()
}

func (rs *readIndexBatcher) closeIdleLinks() {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	for _, links := range rs.idle {
		for _, link := range links {
			link.Close()
		}
	}
	rs.idle = nil
}
