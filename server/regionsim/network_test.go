package regionsim

import (
	"time"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// partitionKind says what a partitioned datanode loses on its links to metasrv.
type partitionKind int

const (
	losesAll partitionKind = iota
	losesSent
	losesReceived
	losesLargePackets
)

// smallMTU lets a ping pass, and stops a heartbeat that has news.
const smallMTU = 300

// linkQuality describes links that are bad, but work. No check excuses anything because of them.
type linkQuality struct {
	delay          time.Duration
	bytesPerSecond int
	loss           float64
}

// setPartitioned applies the faults of the links between the node and metasrv.
func (n *datanode) setPartitioned() {
	n.c.mu.Lock()
	loses := func(kind partitionKind) bool { return n.partitioned && n.partitionKind == kind }
	silent := n.asleep != nil || loses(losesAll)
	mute := loses(losesSent)
	deaf := loses(losesReceived)
	mtu := 0
	if loses(losesLargePackets) {
		mtu = smallMTU
	}
	cutOff := n.c.cutOff
	n.c.mu.Unlock()
	set := func(from, to string, held bool) {
		n.c.net.DropLarge(from, to, mtu)
		if held {
			n.c.net.Hold(from, to)
		} else {
			n.c.net.Release(from, to)
		}
	}
	for _, member := range endpoints {
		set(n.ip, member, silent || mute || member == cutOff)
		set(member, n.ip, silent || deaf || member == cutOff)
	}
}

// setLinkQuality applies q to the node's links to metasrv, and its delay to replication too.
func (n *datanode) setLinkQuality(q linkQuality) {
	n.change(func() { n.linkDelay = q.delay })
	n.c.net.Limit(q.bytesPerSecond, []string{n.ip}, endpoints)
	n.c.net.Limit(q.bytesPerSecond, endpoints, []string{n.ip})
	for _, member := range endpoints {
		for _, link := range [][2]string{{n.ip, member}, {member, n.ip}} {
			n.c.net.Delay(link[0], link[1], q.delay)
			n.c.net.Lose(link[0], link[1], q.loss)
		}
	}
}

// badLink gives a datanode latency, limited bandwidth and packet loss.
func (f *fault) badLink() {
	n := f.randomNode(func(*datanode) bool { return true })
	if n == nil {
		return
	}
	q := linkQuality{delay: f.upTo(40 * time.Millisecond), bytesPerSecond: 100e3 << f.random.IntN(6), loss: 0.02 * f.random.Float64()}
	f.note("node %d has links with a delay of %s, %d bytes a second and %.1f %% loss", n.id, q.delay, q.bytesPerSecond, 100*q.loss)
	n.setLinkQuality(q)
	if f.awaitEnd() {
		f.note("node %d has good links", n.id)
		n.setLinkQuality(linkQuality{})
	}
}

// oneWayToMetasrv cuts one direction between a datanode and metasrv. The other direction goes on
// until TCP misses its acknowledgements.
func (f *fault) oneWayToMetasrv() {
	kind, what := losesSent, "its messages to metasrv"
	if f.random.IntN(2) == 0 {
		kind, what = losesReceived, "the messages from metasrv"
	}
	n := f.partitionPartly(kind, what)
	if n == nil {
		return
	}
	f.pause(f.upTo(time.Second))
	n.change(func() { n.partitionKind = losesAll })
	n.setPartitioned()
	if f.awaitEnd() {
		f.endPartition(n)
	}
}

// dropsLargePackets always ends, because no check can know whether metasrv still hears the node.
func (f *fault) dropsLargePackets() {
	if n := f.partitionPartly(losesLargePackets, "large packets"); n != nil {
		f.pause(f.duration)
		f.endPartition(n)
	}
}

// partitionPartly makes a datanode lose a part of its traffic with metasrv. It returns the
// datanode, or nil.
func (f *fault) partitionPartly(kind partitionKind, what string) *datanode {
	n := f.randomNode(func(n *datanode) bool { return !n.partitioned })
	if n != nil {
		f.note("node %d loses %s", n.id, what)
		n.change(func() { n.partitionKind = kind })
		n.cutOff(true)
	}
	return n
}

func (f *fault) endPartition(n *datanode) {
	f.note("node %d reaches metasrv again", n.id)
	n.change(func() { n.partitionKind = losesAll })
	n.cutOff(false)
}

// oneWayBetweenNodes lets the requests between two datanodes arrive, and loses their responses.
func (f *fault) oneWayBetweenNodes() {
	all := func(*datanode) bool { return true }
	a := f.randomNode(all)
	b := f.randomNode(all)
	if a == nil || b == nil || a == b {
		return
	}
	set := func(on bool) {
		f.mu.Lock()
		defer f.mu.Unlock()
		f.severed[pair(a.id, b.id)] = on
		f.requestsPass[pair(a.id, b.id)] = on
		f.event("nodes %d and %d lose each other's responses: %t", a.id, b.id, on)
	}
	set(true)
	if f.awaitEnd() {
		set(false)
	}
}

// dialOneWay returns the process of a peer that gets requests although it is severed, or nil.
func (s modelStore) dialOneWay(peer *metasrvpb.Peer) *process {
	c := s.n.c
	c.mu.Lock()
	defer c.mu.Unlock()
	ends := pair(s.n.id, peer.GetId())
	if !c.severed[ends] || !c.requestsPass[ends] {
		return nil
	}
	to := c.node(peer.GetId())
	if to.asleep != nil || to.process == nil || to.process.addr != peer.GetAddr() {
		return nil
	}
	return to.process
}
