// Package copyqueue decides which copies of a datanode run, and which wait.
package copyqueue

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"github.com/metasrv/metasrv"
)

// MaxEntryBytes limits the running copies of the kind Entries. A larger one runs alone.
const MaxEntryBytes = 16 << 20

// Forever is the patience of a copy that waits for its turn, however long that takes.
const Forever time.Duration = -1

// Kind says which limit applies to a copy.
type Kind int

const (
	// Incoming snapshots share the operator's limit with outgoing ones.
	Incoming Kind = iota
	// Outgoing snapshots may always run one at a time, because two nodes could otherwise wait for
	// each other.
	Outgoing
	// Entries are incoming parts of a log. Only their memory is limited, so that a replica that has
	// missed little doesn't wait for long snapshots.
	Entries
	kinds
)

// Copy describes a copy.
type Copy struct {
	Kind    Kind
	Replica metasrv.ReplicaID
	Bytes   int64
	// Rank orders the waiting copies, the lowest first. Equal ones keep the order of their arrival.
	Rank func() int
}

// place is a Copy in a Queue.
type place struct {
	Copy
	rank    int
	arrival uint64
	// started is closed when the copy may run.
	started chan struct{}
}

func compare(a, b *place) int {
	return cmp.Or(cmp.Compare(a.rank, b.rank), cmp.Compare(a.arrival, b.arrival))
}

// Queue has the copies of a node. It is safe for concurrent use.
type Queue struct {
	limit func() int

	mu       sync.Mutex
	arrivals uint64
	// waiting is sorted.
	waiting, running []*place
}

// New returns a Queue. limit returns the number of snapshots that may run at once.
func New(limit func() int) *Queue { return &Queue{limit: limit} }

// Acquire waits until the copy may run, for at most patience. The caller must call release when the
// copy has ended.
func (q *Queue) Acquire(ctx context.Context, c Copy, patience time.Duration) (release func(), err error) {
	p := q.add(c)
	release = func() { q.remove(p) }
	var expired <-chan time.Time
	if patience != Forever {
		expired = time.After(patience)
	}
	select {
	case <-p.started:
	case <-expired:
	case <-ctx.Done():
	}
	select {
	case <-p.started:
		return release, nil
	default:
		release()
		return nil, cmp.Or(ctx.Err(), error(metasrv.ErrNotReady.With("the datanode is at its limit of %d copies", q.limit())))
	}
}

func (q *Queue) add(c Copy) *place {
	p := &place{Copy: c, rank: c.Rank(), started: make(chan struct{})}
	q.mu.Lock()
	defer q.mu.Unlock()
	q.arrivals++
	p.arrival = q.arrivals
	i, _ := slices.BinarySearchFunc(q.waiting, p, compare)
	q.waiting = slices.Insert(q.waiting, i, p)
	q.start()
	return p
}

func (q *Queue) remove(p *place) {
	q.mu.Lock()
	defer q.mu.Unlock()
	isPlace := func(other *place) bool { return other == p }
	q.waiting = slices.DeleteFunc(q.waiting, isPlace)
	q.running = slices.DeleteFunc(q.running, isPlace)
	q.start()
}

// Refresh takes up changes of the ranks and of the limit.
func (q *Queue) Refresh() {
	q.mu.Lock()
	defer q.mu.Unlock()
	for _, p := range q.waiting {
		p.rank = p.Rank()
	}
	slices.SortFunc(q.waiting, compare)
	q.start()
}

// start starts the copies that fit. None overtakes another one of its kind. q.mu is held.
func (q *Queue) start() {
	var full [kinds]bool
	q.waiting = slices.DeleteFunc(q.waiting, func(p *place) bool {
		full[p.Kind] = full[p.Kind] || !q.fits(p.Copy)
		if full[p.Kind] {
			return false
		}
		q.running = append(q.running, p)
		close(p.started)
		return true
	})
}

func (q *Queue) fits(c Copy) bool {
	var count [kinds]int
	var bytes [kinds]int64
	for _, p := range q.running {
		count[p.Kind]++
		bytes[p.Kind] += p.Bytes
	}
	if c.Kind == Entries {
		return count[Entries] == 0 || bytes[Entries]+c.Bytes <= MaxEntryBytes
	}
	return count[Incoming]+count[Outgoing] < q.limit() || c.Kind == Outgoing && count[Outgoing] == 0
}

// Copies returns the waiting copies in their order, and the running ones.
func (q *Queue) Copies() (waiting, running []Copy) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for _, p := range q.waiting {
		waiting = append(waiting, p.Copy)
	}
	for _, p := range q.running {
		running = append(running, p.Copy)
	}
	return waiting, running
}
