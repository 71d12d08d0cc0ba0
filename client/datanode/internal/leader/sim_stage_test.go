package leader

import (
	"slices"

	datanodepb "github.com/metasrv/metasrv/proto/metasrv/datanode/v1"
)

// offer sends the next entry to the followers that may stage it, and reports whether there are any.
func (l *leadership) offer(next entry) bool {
	from := l.node
	previous := from.log.end()
	offers := l.Offer(previous.Seq + 1)
	for _, p := range offers {
		to := from.nodes[p.Route.GetNodeId()-1]
		setBacks := from.setBacks + to.setBacks
		connected := func() bool { return !from.noPeers && !to.noPeers && from.setBacks+to.setBacks == setBacks }
		from.transmit(connected, nil, func() { to.stage(p.Route, previous, next) })
	}
	return len(offers) > 0
}

// loseOffer fails the sync of an offered write, or cuts the power during that sync.
func (l *leadership) loseOffer(write writes) {
	n := l.node
	n.note("node %d loses write %d", n.id, write.number())
	n.lostOffers |= write
	if n.chance(70) {
		n.restart()
	}
}

// stage does what datanode.Node.Stage and its callback do.
func (n *node) stage(route *datanodepb.Route, previous Position, next entry) {
	follows := n.replica == route.GetReplicaId() && MayFollow(route, n.epoch, n.role) && IsForProcess(route, n.incarnation)
	if !follows || !n.staging.Begin(route, n.epoch, n.log.end()) || n.log.end() != previous {
		return
	}
	n.note("node %d stages write %d", n.id, next.write.number())
	n.checkPosition(previous.Seq+1, next)
	n.staged = entries{next}
}

// storeEpoch removes the staged write if epoch is new.
func (n *node) storeEpoch(epoch uint64) {
	if epoch > n.epoch {
		n.staged = nil
		n.staging.Clear()
	}
	n.epoch = epoch
}

// keepStaged adds the staged write to the log, as each start does.
func (n *node) keepStaged() {
	if n.staged.writes()&n.lostOffers != 0 {
		n.reached["a restart keeps a lost write"]++
	}
	n.lostOffers &^= n.staged.writes()
	n.received |= n.staged.writes()
	n.log = slices.Concat(n.log, n.staged)
	n.staged = nil
}

// checkPosition checks that no disk has ever had another write in the position of e. A leader on an
// old disk may use a position again if no other disk has it any more.
func (s *simulation) checkPosition(seq uint64, e entry) {
	p := Position{e.epoch, seq}
	if other := s.positions[p]; other != 0 && other != e.write && !s.anySetBack {
		s.failf("the writes %v have the same position %s", other|e.write, format(p))
	}
	s.positions[p] = e.write
}
