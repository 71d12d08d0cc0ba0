package hosts

import (
	"math/rand/v2"
	"net/netip"
	"slices"
	"time"
)

const (
	// deviceMTU is the size of the largest packet, as on Ethernet.
	deviceMTU = 1500
	// maxInFlight is the number of packets that a device or a link can queue.
	maxInFlight = 8192
	// bottleneckBuffer is the longest wait of a packet at a bottleneck.
	bottleneckBuffer = 50 * time.Millisecond
)

// wire has the links of a network. Network.mu guards it.
type wire struct {
	links    map[[2]*Host]*link
	random   *rand.Rand
	lateness time.Duration
}

func newWire(seed uint64) wire {
	return wire{links: map[[2]*Host]*link{}, random: rand.New(rand.NewPCG(seed, 0))}
}

func (w *wire) link(from, to *Host) *link {
	ends := [2]*Host{from, to}
	if w.links[ends] == nil {
		w.links[ends] = &link{bottleneck: &bottleneck{}}
	}
	return w.links[ends]
}

// link is one direction between two hosts. It keeps the order of its packets.
type link struct {
	faults
	delay      time.Duration
	bottleneck *bottleneck
	sent       int
	// inFlight is nil before the first packet.
	inFlight chan packet
}

// faults decide which packets a link drops. The zero value drops none.
type faults struct {
	cut  bool
	loss float64
	mtu  int
}

type packet struct {
	data    []byte
	arrival time.Time
}

// admit returns the arrival of a packet that is sent at now, or false if the link drops it.
func (l *link) admit(now time.Time, size int, random *rand.Rand) (arrival time.Time, ok bool) {
	if l.cut || l.mtu > 0 && size > l.mtu || random.Float64() < l.loss {
		return time.Time{}, false
	}
	departure, ok := l.bottleneck.admit(now, size)
	return departure.Add(l.delay), ok
}

// bottleneck is a queue with a limited rate. The zero value has no limit.
type bottleneck struct {
	bitsPerSecond int
	// idleAt is when the last queued packet has left.
	idleAt time.Time
}

// admit returns when a packet has left the bottleneck, or false if the queue is full.
func (b *bottleneck) admit(now time.Time, size int) (departure time.Time, ok bool) {
	if b.bitsPerSecond == 0 {
		return now, true
	}
	wait := max(b.idleAt.Sub(now), 0)
	if wait > bottleneckBuffer {
		return time.Time{}, false
	}
	transmission := time.Duration(8*size) * time.Second / time.Duration(b.bitsPerSecond)
	b.idleAt = now.Add(wait + transmission)
	return b.idleAt, true
}

// receive forwards the packets that a host sends, until its device is closed.
func (n *Network) receive(from *Host) {
	buffer := make([]byte, deviceMTU)
	for {
		size, err := from.device.Read(buffer)
		if err != nil {
			return
		}
		n.forward(from, buffer[:size])
	}
}

// forward puts a copy of an IP packet on the link to its destination, or drops the packet.
func (n *Network) forward(from *Host, data []byte) {
	n.mu.Lock()
	defer n.mu.Unlock()
	destination := destinationOf(data)
	index := slices.IndexFunc(n.hosts, func(h *Host) bool { return h.IP == destination })
	if index < 0 {
		return
	}
	to := n.hosts[index]
	l := n.wire.link(from, to)
	arrival, ok := l.admit(time.Now(), len(data), n.wire.random)
	if !ok {
		return
	}
	if l.inFlight == nil {
		l.inFlight = make(chan packet, maxInFlight)
		n.workers.Go(func() { n.deliver(l.inFlight, to) })
	}
	select {
	case l.inFlight <- packet{data: slices.Clone(data), arrival: arrival}:
		l.sent += len(data)
	default:
	}
}

// destinationOf returns the destination of an IPv4 packet, and the zero address for other packets.
func destinationOf(data []byte) netip.Addr {
	const headerBytes, destinationOffset = 20, 16
	if len(data) < headerBytes || data[0]>>4 != 4 {
		return netip.Addr{}
	}
	return netip.AddrFrom4([4]byte(data[destinationOffset:]))
}

// deliver gives each packet of a link to its host at its time, until the network is closed.
func (n *Network) deliver(inFlight <-chan packet, to *Host) {
	for {
		select {
		case <-n.closed:
			return
		case p := <-inFlight:
			time.Sleep(time.Until(p.arrival))
			_, _ = to.device.Write(p.data) // an error is a lost packet
			n.mu.Lock()
			n.wire.lateness = max(n.wire.lateness, time.Since(p.arrival))
			n.mu.Unlock()
		}
	}
}
