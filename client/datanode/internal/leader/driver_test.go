package leader

import (
	"errors"
	"slices"
)

// A host has the clock, the disk and the network of a driver.
type host interface {
	now() Now
	// later runs task once, at a time of the host's choice.
	later(task func())
	// send begins a request to f, which driver.receive must end.
	send(f *Follower)
	// sendBatch begins a pipelined request to f, which driver.receiveBatch must end.
	sendBatch(f *Follower, b *Batch)
	// handle acts on the parts of out that the driver leaves.
	handle(out Output)
}

// driver runs a Leader as package datanode does, with tasks in place of goroutines. It wakes a
// sender or a request only if the output says so, so a missing output makes a test wait in vain.
type driver struct {
	*Leader
	host  host
	ended bool
	// busy has the followers whose sender is sending or pausing. A pause ends with the next tick.
	busy    map[*Follower]bool
	pausing []*Follower
	waiting []waiter
}

type waiter struct {
	request *Request
	done    func(error)
}

func newDriver(h host, s Start) *driver {
	return &driver{Leader: New(s), host: h, busy: map[*Follower]bool{}}
}

func (d *driver) flush() {
	out := d.TakeOutput()
	for _, f := range out.Send {
		d.wake(f)
	}
	if out.Changed {
		d.resume(func(waiter) bool { return true })
	}
	d.host.handle(out)
}

func (d *driver) wake(f *Follower) {
	if f.IsPipelined() {
		d.beginBatch(f)
		return
	}
	if d.busy[f] {
		return
	}
	d.busy[f] = true
	d.host.later(func() {
		d.busy[f] = !d.ended && slices.Contains(d.followers, f) && f.BeginSend(d.host.now())
		if d.busy[f] {
			d.host.send(f)
		}
	})
}

func (d *driver) beginBatch(f *Follower) {
	if d.ended || !slices.Contains(d.followers, f) {
		return
	}
	if b := f.BeginBatch(d.host.now()); b != nil {
		d.host.sendBatch(f, b)
	}
}

func (d *driver) receiveBatch(f *Follower, b *Batch, r Response) {
	d.ReceiveBatch(f, b, r, d.host.now())
	d.flush()
}

func (d *driver) receive(f *Follower, r Response) {
	if d.Receive(f, r, d.host.now()) {
		d.busy[f] = false
		d.wake(f)
	} else {
		d.pausing = append(d.pausing, f)
	}
	d.flush()
}

// await calls done with the result of r, unless the leadership ends first.
func (d *driver) await(r *Request, done func(error)) {
	if d.ended {
		return
	}
	err := d.Poll(r, d.host.now())
	d.flush()
	if errors.Is(err, ErrPending) {
		d.waiting = append(d.waiting, waiter{r, done})
		return
	}
	done(err)
}

// resume polls the waiting requests for which due is true.
func (d *driver) resume(due func(waiter) bool) {
	d.waiting = slices.DeleteFunc(d.waiting, func(w waiter) bool {
		if !due(w) {
			return false
		}
		d.host.later(func() { d.await(w.request, w.done) })
		return true
	})
}

// fireTimers ends the pauses of senders, and resumes the requests whose deadline has come.
func (d *driver) fireTimers() {
	for _, f := range d.pausing {
		d.busy[f] = false
		d.wake(f)
	}
	d.pausing = nil
	now := d.host.now().Time
	d.resume(func(w waiter) bool { return !now.Before(w.request.Deadline) })
}

// write takes the steps of a write. store runs at most once, and done gets the result.
func (d *driver) write(store func() Write, done func(error)) {
	r, err := d.BeforeAppend(d.host.now())
	d.flush()
	if refusal := d.Admit(); refusal != nil {
		err = refusal
	}
	if err != nil {
		done(err)
		return
	}
	d.awaitThen(r, done, func() {
		if err := d.CheckAppend(); err != nil {
			done(err)
			return
		}
		d.await(d.Append(store()), done)
	})
}

// read takes the steps of a read. look returns the end of the log that it has seen.
func (d *driver) read(look func() uint64, done func(error)) {
	if err := d.Admit(); err != nil {
		done(err)
		return
	}
	d.awaitThen(BeforeRead(), done, func() { d.await(AfterRead(look()), done) })
}

// awaitThen runs next some time after r has succeeded, or passes the error of r to fail.
func (d *driver) awaitThen(r *Request, fail func(error), next func()) {
	d.await(r, func(err error) {
		if err != nil {
			fail(err)
			return
		}
		d.host.later(func() {
			if !d.ended {
				next()
			}
		})
	})
}
