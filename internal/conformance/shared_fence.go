package conformance

import (
	"fmt"
	"math/rand/v2"
	"sync"
	"time"
)

// quietTime is how long a node must send no request for a table, to count as done with it.
const quietTime = 500 * time.Millisecond

// growLogUntil overwrites a key with large values until done returns true, and reports whether it
// has. It writes at most Config.LogMiB.
func (t *table) growLogUntil(done func() bool) bool {
	r, digits := t.newRegister(), rand.New(rand.NewPCG(1, 1))
	for range t.c.LogMiB * (1 << 20 / largeValueBytes) {
		if done() {
			return true
		}
		r.putLarge(digits)
	}
	t.c.sleep(leaseLength) // garbage is collected in the background
	if !done() {
		t.c.remark = fmt.Sprintf("not checked: a garbage collection, because none began within %d MiB of writes (--log-mib)", t.c.LogMiB)
		return false
	}
	return true
}

// collectGarbage writes until owner has deleted objects of the table.
func (t *table) collectGarbage(owner target) {
	deletes := func() int {
		return t.c.store.count(func(r storeRequest) bool { return r.node == owner.id && r.is(deleteOp, t.prefix()) })
	}
	before := deletes()
	t.growLogUntil(func() bool { return deletes() > before })
	t.awaitQuiet(owner.node)
}

// awaitQuiet waits until n stops sending requests for the table, or for the length of a lease.
func (t *table) awaitQuiet(n *node) {
	requests := func() int {
		return t.c.store.count(func(r storeRequest) bool { return r.node == n.id && r.is(r.op, t.prefix()) })
	}
	for began, last := time.Now(), -1; requests() != last && time.Since(began) < leaseLength; t.c.sleep(quietTime) {
		last = requests()
	}
}

// replace lets another node take over, write, and collect garbage. old believes that its lease
// lasts, so only the store can stop it.
func (t *table) replace(old target) (next target) {
	t.c.isolate(old.node)
	t.awaitSuccessor(old)
	t.writeSome(Instruction)
	next = t.owner()
	t.collectGarbage(next)
	return next
}

// mustBeFenced breaks the rule Fence if old acknowledges a write, or if the store lacks a write.
func (t *table) mustBeFenced(old, next target) {
	t.awaitQuiet(old.node)
	for range 3 {
		t.mustRefuse(Fence, old, fmt.Sprintf("node %d has opened the region in a later epoch", next.id))
	}
	t.writeSome(Fence)
	t.c.wipe()
	t.verify(Fence)
}

func checkLatePut(c *cluster) {
	t := c.createSharedTable("t")
	old := t.owner()
	c.slowClock(old.node)
	c.store.treatIf(hold, func(r storeRequest) bool { return r.node == old.id && r.is(putOp, t.prefix()) })
	t.keys++
	late, ended := t.keys, make(chan struct{})
	var lateErr error
	var writer sync.WaitGroup
	writer.Go(func() {
		defer close(ended)
		lateErr = write{key: keyOf(late), id: keyOf(late), value: valueOf(late)}.attempt(c.ctx, old, 2*c.Timeout)
	})
	c.cleanups = append(c.cleanups, writer.Wait)
	c.await(Durability, "the owner sends a write to the store", c.store.checkHeld)
	next := t.replace(old)
	select {
	case <-ended:
		if lateErr == nil {
			c.must(Durability.broken("node %d acknowledged a write, although the store had not responded to its PUT", old.id))
		}
	default:
	}
	c.store.release()
	if <-ended; lateErr == nil {
		t.acknowledged = append(t.acknowledged, late)
		t.verify(Fence)
	}
	t.mustBeFenced(old, next)
}

// checkLateDelete first holds the DELETE of a garbage collection. Then it holds a list, so that the
// old owner also sees the objects of its successor.
func checkLateDelete(c *cluster) {
	t := c.createSharedTable("t")
	for _, holdsLists := range []bool{false, true} {
		old := t.owner()
		c.slowClock(old.node)
		c.store.treatIf(hold, func(r storeRequest) bool {
			return r.node == old.id && (r.is(deleteOp, t.prefix()) || holdsLists && r.is(listOp, t.prefix()))
		})
		if !t.growLogUntil(func() bool { return c.store.checkHeld() == nil }) {
			return
		}
		next := t.replace(old)
		t.writeSome(Instruction)
		c.store.release()
		t.mustBeFenced(old, next)
	}
}

// checkLateOpener holds the first PUT of an opening. The previous owner uses that name meanwhile,
// and the next owner deletes the object. So the PUT succeeds in the end.
func checkLateOpener(c *cluster) {
	t := c.createSharedTable("t")
	first := t.owner()
	c.slowClock(first.node)
	c.store.treatIf(hold, func(r storeRequest) bool { return r.node != first.id && r.is(putOp, t.prefix()) })
	c.isolate(first.node)
	opener := t.awaitSuccessor(first)
	c.await(Fence, "the new owner fences the old one with a PUT", c.store.checkHeld)
	c.store.treatIf(hold, func(r storeRequest) bool { return r.node == opener.id && r.is(putOp, t.prefix()) })
	for range 5 {
		_ = t.tryWrite(first, attemptTimeout) // nothing has fenced it yet, so it may succeed
	}
	first.kill()
	c.startNodes(first.node)
	c.slowClock(opener.node)
	next := t.replace(opener)
	c.store.release()
	t.mustBeFenced(opener, next)
}

func checkLostPut(c *cluster) {
	t := c.createSharedTable("t")
	for _, loss := range []treatment{loseResponse, loseRequest} {
		for _, change := range []func(){func() {}, c.wipe} { // the next PUT is a write's, or an opening's
			lost := make(chan struct{}, 1)
			c.store.treatIf(loss, func(r storeRequest) bool {
				if len(lost) > 0 || !r.is(putOp, t.prefix()) {
					return false
				}
				lost <- struct{}{}
				return true
			})
			change()
			if t.writeSome(Durability); len(lost) == 0 {
				c.must(Durability.broken("writes were acknowledged without a PUT"))
			}
		}
	}
	c.wipe()
	t.verify(Durability)
}
