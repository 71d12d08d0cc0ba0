package leader

import (
	"fmt"
	"math/bits"
)

// number returns the index of the lowest write in w.
func (w writes) number() int { return bits.TrailingZeros64(uint64(w)) }

func (w writes) String() string {
	var numbers []int
	for ; w != 0; w &= w - 1 {
		numbers = append(numbers, w.number())
	}
	return fmt.Sprint(numbers)
}

// history has what the clients of a simulation have seen, and checks the rules against it.
type history struct {
	// lastWrite is the last write that a leader has stored. acknowledged has those that a client
	// has seen succeed, or has read.
	lastWrite, acknowledged writes
	// setBack has the writes that a disk has lost by going back to an image. Later leaders may lack
	// them, but no replica may remove them before they are in saved.
	setBack, saved writes
	leaders        []leaderStart
	// lostOffers has the offered writes that their leaders have lost, and that no log has.
	lostOffers writes
	// positions has the write that a disk has had in each position.
	positions map[Position]writes
	// acknowledgedIn has the epoch in which each write was first acknowledged.
	acknowledgedIn [64]uint64
	// acknowledgedLate has the writes that were first acknowledged after all images were taken.
	acknowledgedLate writes
}

// leaderStart is the beginning of a leadership.
type leaderStart struct {
	replica, epoch uint64
	inherited      writes
	// mayLack has the writes that disks had lost until then.
	mayLack writes
}

func (s *simulation) recordLeader(n *node) {
	s.leaders = append(s.leaders, leaderStart{n.replica, n.epoch, n.log.writes(), s.setBack})
}

func (h *history) acknowledge(log entries, epoch uint64) {
	for _, e := range log {
		if h.acknowledged&e.write == 0 {
			h.acknowledged |= e.write
			h.acknowledgedIn[e.write.number()] = epoch
		}
	}
}

// clientWrite sends a write to n, if n believes that it leads. An empty write only reads.
func (s *simulation) clientWrite(n *node, empty bool, succeeded func()) {
	l := n.leading
	if l == nil {
		return
	}
	checkRead := s.beginRead(l)
	var seen entries
	schema := n.schema
	failed := false
	l.write(func() Write {
		if s.metasrv.sealed == l && !empty {
			s.failf("node %d stores a write after it has reported its seal", n.id)
		}
		if empty = empty || s.lastWrite == 1<<63; !empty {
			s.lastWrite = max(1, s.lastWrite<<1)
			next := entry{l.epoch, s.lastWrite}
			if s.chance(s.offers) && l.offer(next) && s.chance(s.offerLoss) {
				failed = true
				l.loseOffer(next.write)
				return Write{LogEnd: n.log.end().Seq, Empty: true}
			}
			s.checkPosition(n.log.end().Seq+1, next)
			n.log = append(n.log[:len(n.log):len(n.log)], next)
			s.note("node %d stores write %d at %v", n.id, s.lastWrite.number(), format(n.log.end()))
		}
		s.checkSchema(l, schema)
		seen, schema = n.log, n.schema
		return Write{LogEnd: n.log.end().Seq, Empty: empty}
	}, func(err error) {
		switch {
		case err != nil, failed:
			return
		case empty:
			checkRead(seen)
		default:
			s.checkSchema(l, schema)
			s.checkWrite(l, seen)
		}
		succeeded()
	})
}

func (s *simulation) clientRead(n *node) {
	l := n.leading
	if l == nil {
		return
	}
	check := s.beginRead(l)
	var seen entries
	onlyCommitted := s.chance(50)
	l.read(func() uint64 {
		seen = n.log
		if onlyCommitted {
			seen = seen[:l.LastAcknowledged().Seq]
		}
		return seen.end().Seq
	}, func(err error) {
		if err == nil {
			check(seen)
		}
	})
}

// beginRead returns the check of a read that begins now.
func (s *simulation) beginRead(l *leadership) func(seen entries) {
	before, leaders := s.acknowledged, s.leaders
	sealed := s.metasrv.sealed == l
	return func(seen entries) {
		s.note("node %d serves a read up to %v", l.node.id, format(seen.end()))
		if sealed {
			s.failf("node %d serves a read that began after it had reported its seal", l.node.id)
		}
		if missing := before &^ seen.writes() &^ s.setBack; missing != 0 {
			s.failf("a read on node %d lacks the acknowledged writes %v", l.node.id, missing)
		}
		for _, other := range leaders {
			if other.epoch > l.epoch && other.replica != l.replica {
				s.failf("node %d serves a read in epoch %d, although epoch %d had begun", l.node.id, l.epoch, other.epoch)
			}
		}
		if !l.now().Lease.Valid {
			s.reached["a read without a lease"]++
		}
		if !s.anySetBack { // with an old disk, a read may see a write that fails
			s.acknowledge(seen, l.epoch)
		}
	}
}

// checkWrite checks the acknowledgement of the last write in log.
func (s *simulation) checkWrite(l *leadership, log entries) {
	s.note("node %d acknowledges %v", l.node.id, format(log.end()))
	if s.anySetBack {
		s.acknowledgedLate |= log.writes() &^ s.acknowledged
	}
	s.acknowledge(log, l.epoch)
	for _, other := range s.leaders {
		if missing := log.writes() &^ other.inherited &^ other.mayLack; other.epoch > l.epoch && missing != 0 {
			s.failf("node %d acknowledges the writes %v, without which epoch %d has begun", l.node.id, missing, other.epoch)
		}
	}
	if !l.now().Lease.Valid {
		s.reached["a write without a lease"]++
		if !s.leaseFree {
			s.failf("node %d acknowledges a write without the lease that the table requires", l.node.id)
		}
	}
	copies := uint32(1)
	for _, n := range s.nodes {
		if n.received&log[len(log)-1].write != 0 && n != l.node {
			copies++
		}
	}
	if copies < l.config.GetMinInSyncReplicas() {
		s.failf("node %d acknowledges a write with %d copies", l.node.id, copies)
	}
}

// checkSchema checks that the in-sync set of l can read a write with the given schema.
func (s *simulation) checkSchema(l *leadership, schema uint64) {
	for _, n := range s.nodes {
		removed := ReplicaIn(s.metasrv.config, n.replica) == nil // a late instruction may have created it again
		if ReplicaIn(l.config, n.replica).GetInSync() && !removed && n.schema < schema && n.setBacks == 0 {
			s.failf("node %d is in sync, but lacks schema %d of a write", n.id, schema)
		}
	}
}

// checkInSyncSet checks that each replica that can be elected has all acknowledged writes.
func (s *simulation) checkInSyncSet() {
	for _, r := range s.metasrv.config.GetReplicas() {
		n := s.nodes[r.GetPeer().GetId()-1]
		if missing := s.acknowledged &^ s.setBack &^ n.log.writes(); r.GetInSync() && missing != 0 {
			s.failf("node %d is in sync, but lacks the acknowledged writes %v", n.id, missing)
		}
	}
}

// checkTruncation checks the writes that n removes for a leader of epoch. If n has forgotten later
// leaders by going back to an image, it may lose their writes as if the image had been older. If it
// is out of sync, later leaders have acknowledged their writes without it.
func (s *simulation) checkTruncation(n *node, removed writes, epoch uint64) {
	removed &= s.acknowledged
	if removed == 0 {
		return
	}
	for i, acknowledgedIn := range s.acknowledgedIn {
		switch write := removed & (1 << i); {
		case n.hasFromImage(write&s.acknowledgedLate) && n.log.end().Epoch < acknowledgedIn:
			s.setBack |= write // the image lacks the entry with which the write was acknowledged
			removed &^= write
		case acknowledgedIn <= epoch:
		case n.setBacks > 0:
			s.setBack |= write
			removed &^= write
		case !ReplicaIn(s.metasrv.config, n.replica).GetInSync():
			removed &^= write
		}
	}
	s.checkDiscard(n, removed)
}

// hasFromImage reports whether n has gone back to an image with one of the given writes.
func (n *node) hasFromImage(w writes) bool {
	return n.setBacks > 0 && n.image != nil && w&n.image.log.writes() != 0
}

// checkDiscard checks that acknowledged writes that n removes are in a rollback folder.
func (s *simulation) checkDiscard(n *node, removed writes) {
	if removed != 0 {
		s.reached["an acknowledged write is saved"]++
	}
	if lost := removed &^ s.saved; lost != 0 {
		s.failf("node %d removes the acknowledged writes %v without saving them", n.id, lost)
	}
}
