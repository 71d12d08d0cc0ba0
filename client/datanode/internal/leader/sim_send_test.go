package leader

import (
	"errors"
	"time"
)

var errUnreachable = errors.New("unreachable")

// send reads the log later, as a Store does.
func (l *leadership) send(f *Follower) {
	from := l.node
	l.exchange(f, func(to *node) func() Response {
		route := f.Progress().Route
		log := from.log
		return func() Response { return to.follow(route, log) }
	}, func(r Response) { l.receive(f, r) })
}

// sendBatch sends the log up to the end of b.
func (l *leadership) sendBatch(f *Follower, b *Batch) {
	from := l.node
	if f.pipeline.inFlight > 1 {
		from.reached["batches overlap"]++
	}
	l.exchange(f, func(to *node) func() Response {
		log := from.log[:b.Last]
		return func() Response { return to.follow(b.Progress.Route, log) }
	}, func(r Response) { l.receiveBatch(f, b, r) })
}

// exchange makes a request to f. prepare runs on the leader, and its result on the follower. Only
// the first response or failure is passed to receive.
func (l *leadership) exchange(f *Follower, prepare func(to *node) func() Response, receive func(Response)) {
	from := l.node
	to := from.nodes[f.Peer().GetId()-1]
	ended := false
	end := func(r Response) {
		if !ended && !l.ended {
			ended = true
			r.LogEnd = from.log.end().Seq
			f.SetRoundTrip(from.roundTrip())
			receive(r)
		}
	}
	timeout := func() {
		disconnected := from.chance(50)
		from.after(time.Second, func() { end(Response{Err: errUnreachable, Disconnected: disconnected}) })
	}
	// A request may outlast a restart, but not the time that it takes to put an image on a disk.
	// A response may, because the leader can pause before it handles the response.
	setBacks := from.setBacks + to.setBacks
	linked := func() bool { return !from.noPeers && !to.noPeers }
	connected := func() bool { return linked() && from.setBacks+to.setBacks == setBacks }
	from.later(func() {
		if l.ended || ReplicaIn(from.config, f.ID()) == nil {
			end(Response{Err: errUnreachable})
			return
		}
		follow := prepare(to)
		from.transmit(connected, timeout, func() {
			r := follow()
			from.transmit(linked, timeout, func() { end(r) })
		})
	})
}

// roundTrip returns what a leader has measured. Now and then a distant follower seems near.
func (s *simulation) roundTrip() time.Duration {
	if !s.distant || s.chance(2) {
		return 0
	}
	return minPipelineRoundTrip
}
