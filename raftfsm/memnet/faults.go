package memnet

import (
	"hash/fnv"
	"math/rand/v2"
	"time"
)

const (
	// packetBytes is the payload of a packet.
	packetBytes = 1400
	// segmentBytes is how much a connection sends at a time on a link that is limited or lossy.
	segmentBytes = 8 * packetBytes
	// minRetransmitTimeout is TCP's shortest wait for an acknowledgement, beyond the round trip.
	minRetransmitTimeout = 200 * time.Millisecond
	// maxRetransmits limits the backoff of one packet.
	maxRetransmits = 8
)

// bottleneck is a limited bandwidth that several links share. Net.mu guards it.
type bottleneck struct {
	bytesPerSecond int
	// freeAt is when it has sent all segments that it has got.
	freeAt time.Time
}

// Limit lets all data from the hosts in from to the hosts in to share one bandwidth. Their
// connections take turns. The reverse direction is unaffected, and 0 removes the limit.
func (n *Net) Limit(bytesPerSecond int, from, to []string) {
	var shared *bottleneck
	if bytesPerSecond > 0 {
		shared = &bottleneck{bytesPerSecond: bytesPerSecond}
	}
	for _, sender := range from {
		for _, receiver := range to {
			n.updateLink(sender, receiver, func(l *link) { l.bottleneck = shared })
		}
	}
}

// Lose drops a share of the packets from one host to another, from 0 to 1. As in TCP, a connection
// pauses until it has retransmitted a lost packet. The hosts' names seed the draws.
func (n *Net) Lose(from, to string, share float64) {
	names := fnv.New64a()
	_, _ = names.Write([]byte(hostOf(from) + " " + hostOf(to)))
	n.updateLink(from, to, func(l *link) {
		l.loss = share
		if l.random == nil {
			l.random = rand.New(rand.NewPCG(names.Sum64(), 0))
		}
	})
}

// DropLarge drops the packets from one host to another that have more than mtu bytes, as a wrong
// MTU does. A larger write blocks its connection, and other connections go on. 0 ends the fault.
func (n *Net) DropLarge(from, to string, mtu int) {
	n.updateLink(from, to, func(l *link) { l.mtu = mtu })
}

// transmit puts unsent data on the link, as far as the link's faults allow. Net.mu is held.
func (p *pipe) transmit() {
	for len(p.unsent) > 0 && !p.paused && !p.broken {
		data := p.unsent[0]
		if p.link.mtu > 0 && len(data) > p.link.mtu {
			return
		}
		if p.link.isShaped() && len(data) > segmentBytes {
			p.unsent[0] = data[segmentBytes:]
			data = data[:segmentBytes]
		} else {
			p.unsent = p.unsent[1:]
		}
		pause := p.link.serializationTime(len(data)) + p.link.retransmitTime(len(data))
		p.deliver(data, pause+p.link.delay)
		p.pauseFor(pause)
	}
}

// pauseFor keeps the pipe from transmitting for the time d. Net.mu is held.
func (p *pipe) pauseFor(d time.Duration) {
	if d <= 0 {
		return
	}
	p.paused = true
	time.AfterFunc(d, func() {
		p.net.mu.Lock()
		defer p.net.mu.Unlock()
		p.paused = false
		p.transmit()
	})
}

func (l *link) isShaped() bool { return l.bottleneck != nil || l.loss > 0 }

// serializationTime queues a segment at the bottleneck, and returns the time until it has passed.
func (l *link) serializationTime(bytes int) time.Duration {
	b := l.bottleneck
	if b == nil {
		return 0
	}
	queued := max(0, time.Until(b.freeAt))
	wait := queued + time.Duration(bytes)*time.Second/time.Duration(b.bytesPerSecond)
	b.freeAt = time.Now().Add(wait)
	return wait
}

// retransmitTime draws the lost packets of a segment, and returns the time that they cost. Later
// packets reveal a loss within a round trip. The loss of the last packet, or of a retransmission,
// needs a timeout, which doubles each time.
func (l *link) retransmitTime(bytes int) time.Duration {
	var longest time.Duration
	for left := bytes; left > 0 && l.loss > 0; left -= packetBytes {
		var lost time.Duration
		timeout := 2*l.delay + minRetransmitTimeout
		for try := 0; try < maxRetransmits && l.random.Float64() < l.loss; try++ {
			if try == 0 && left > packetBytes {
				lost += 2 * l.delay
				continue
			}
			lost += timeout
			timeout *= 2
		}
		longest = max(longest, lost)
	}
	return longest
}
