package conformance

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/anishathalye/porcupine"
)

const (
	workloadWriters = 3
	workloadReaders = 3
	workloadKeys    = 2
	// operationsPerPhase is the least number of reads, and of writes, between two faults.
	operationsPerPhase = 30
)

// workload has concurrent clients that read and overwrite a few keys.
type workload struct {
	t       *table
	history *history
	began   time.Time
	// values counts the writes, so that each has its own value.
	values atomic.Int64
}

// workloadClient keeps its route until a request fails, so it also reaches replaced leaders.
type workloadClient struct {
	*workload
	id     int
	leader target
}

func checkHistory(c *cluster) {
	t := c.createDefaultTable("t")
	w := &workload{t: t, history: newHistory(), began: time.Now()}
	w.runDuring(func() {
		w.awaitProgress()
		t.verifyOn(CatchUp, t.inSync(3)[1].node)
		w.awaitProgress()

		killed := t.inSync(3)[0]
		killed.kill()
		t.awaitSuccessor(killed)
		c.startNodes(killed.node)
		w.awaitProgress()

		paused := t.inSync(3)[0]
		c.pause(paused.node)
		t.awaitSuccessor(paused)
		w.awaitProgress()
		paused.signal(syscall.SIGCONT)
		w.awaitProgress()
	})
	c.must(w.history.check(c.Dir, c.Timeout))
	reads, writes := w.history.counts()
	c.remark = fmt.Sprintf("%d reads and %d writes", reads, writes)
}

// runDuring runs the clients until faults returns.
func (w *workload) runDuring(faults func()) {
	var clients sync.WaitGroup
	defer clients.Wait()
	ctx, cancel := context.WithCancel(w.t.c.ctx)
	defer cancel()
	leader := w.t.inSync(3)[0]
	for id := range workloadWriters + workloadReaders {
		client := &workloadClient{workload: w, id: id, leader: leader}
		clients.Go(func() { client.run(ctx) })
	}
	faults()
}

func (w *workload) awaitProgress() {
	readsBefore, writesBefore := w.history.counts()
	w.t.c.await(API, fmt.Sprintf("concurrent clients complete %d reads and as many writes", operationsPerPhase), func() error {
		reads, writes := w.history.counts()
		if min(reads-readsBefore, writes-writesBefore) < operationsPerPhase {
			return fmt.Errorf("%d reads and %d writes have succeeded", reads-readsBefore, writes-writesBefore)
		}
		return nil
	})
}

func (w *workload) now() int64 { return time.Since(w.began).Nanoseconds() }

func (c *workloadClient) run(ctx context.Context) {
	for round := c.id; ctx.Err() == nil; round++ {
		key := keyOf(c.t.keys + 1 + round%workloadKeys)
		if c.id < workloadWriters {
			c.write(ctx, key)
		} else {
			c.read(ctx, key)
		}
		time.Sleep(pollInterval)
	}
}

// timeout differs among the clients: some soon leave a paused leader, and others wait for it.
func (c *workloadClient) timeout() time.Duration {
	if c.id%2 == 0 {
		return shortTimeout
	}
	return attemptTimeout
}

func (c *workloadClient) refreshRoute() {
	if all, err := c.t.replicas(); err == nil {
		c.leader = all[0]
	}
}

// write records all attempts of a write as one operation.
func (c *workloadClient) write(ctx context.Context, key []byte) {
	w := newWrite(key, int(c.values.Add(1)))
	op := porcupine.Operation{ClientId: c.id, Input: access{write: true, value: string(w.value)}, Call: c.now(), Return: pending}
	for ; ctx.Err() == nil && w.mayRetry(); time.Sleep(pollInterval) {
		if w.attempt(ctx, c.leader, c.timeout()) == nil {
			op.Return = c.now()
			break
		}
		c.refreshRoute()
	}
	c.history.record(key, op)
}

func (c *workloadClient) read(ctx context.Context, key []byte) {
	call := c.now()
	value, err := c.leader.read(ctx, key, c.timeout())
	if err != nil {
		c.refreshRoute()
		return
	}
	c.history.record(key, porcupine.Operation{ClientId: c.id, Input: access{value: string(value)}, Call: call, Return: c.now()})
}
