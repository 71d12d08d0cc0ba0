package hosts

import "time"

// The methods in this file change the links between the hosts that exist at the time of the call.
// Packets that are on their way still arrive.

// Delay sets the round trip between a and b. Each direction takes half of it.
func (n *Network) Delay(a, b Group, roundTrip time.Duration) {
	n.changeBothWays(a, b, func(l *link) { l.delay = roundTrip / 2 })
}

// Lose drops a share of the packets between a and b in each direction, from 0 to 1.
func (n *Network) Lose(a, b Group, share float64) {
	n.changeBothWays(a, b, func(l *link) { l.loss = share })
}

// DropLarge drops the packets between a and b that have more than mtu bytes. It sends no ICMP
// message, so TCP doesn't learn the limit.
func (n *Network) DropLarge(a, b Group, mtu int) {
	n.changeBothWays(a, b, func(l *link) { l.mtu = mtu })
}

// Cut silently drops all packets between a and b.
func (n *Network) Cut(a, b Group) {
	n.changeBothWays(a, b, func(l *link) { l.cut = true })
}

// CutOneWay silently drops all packets from one group to the other.
func (n *Network) CutOneWay(from, to Group) {
	n.change(from, to, func(l *link) { l.cut = true })
}

// Limit puts one bottleneck in each direction between a and b, which all these hosts share. A
// bottleneck queues the packets of 50 ms, and drops further packets. A rate of 0 removes the limit.
func (n *Network) Limit(a, b Group, bitsPerSecond int) {
	for _, way := range [][2]Group{{a, b}, {b, a}} {
		shared := &bottleneck{bitsPerSecond: bitsPerSecond}
		n.change(way[0], way[1], func(l *link) { l.bottleneck = shared })
	}
}

// Heal ends all cuts, loss and drops of large packets. Delays and limits stay.
func (n *Network) Heal() {
	all := n.All()
	n.change(all, all, func(l *link) { l.faults = faults{} })
}

// Sent returns the bytes that the links from one group to the other have accepted, with IP headers.
func (n *Network) Sent(from, to Group) (bytes int) {
	n.change(from, to, func(l *link) { bytes += l.sent })
	return bytes
}

// Lateness returns the longest time by which a packet has exceeded its delay, because the machine
// was busy.
func (n *Network) Lateness() time.Duration {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.wire.lateness
}

func (n *Network) changeBothWays(a, b Group, f func(*link)) {
	n.change(a, b, f)
	n.change(b, a, f)
}

func (n *Network) change(from, to Group, f func(*link)) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, sender := range from {
		for _, receiver := range to {
			f(n.wire.link(sender, receiver))
		}
	}
}
