package leader

import "time"

// allFaults returns the kinds of faults. Each gets a random node, which it may ignore.
func (s *simulation) allFaults() []func(*node) {
	m := s.metasrv
	return []func(*node){
		(*node).restart,
		s.setBackDisk,
		s.changeSchema,
		m.toggleReplica,
		m.markOutOfSync,
		s.replaceSilentNode,
		func(*node) { m.electing = true },
		func(*node) { m.setSealed(!m.config.GetLineage().GetSealed() && s.chance(50)) },
		func(n *node) { s.cut(n, &n.noMetasrv, "metasrv") },
		func(n *node) { s.cut(n, &n.noPeers, "its peers") },
		func(*node) { s.cutOffLeader() },
		func(*node) { s.failPower() },
	}
}

// replaceSilentNode removes the replica of a node that doesn't hear of that for some time.
func (s *simulation) replaceSilentNode(n *node) {
	s.cut(n, &n.noMetasrv, "metasrv")
	s.metasrv.toggleReplica(n)
}

// cutOffLeader starts a failover that the old leader doesn't hear of.
func (s *simulation) cutOffLeader() {
	s.metasrv.electing = true
	for _, n := range s.nodes {
		if n.leading != nil && !n.noMetasrv {
			s.cut(n, &n.noMetasrv, "metasrv")
			s.cut(n, &n.noPeers, "its peers")
		}
	}
}

// failPower hits all nodes that reach metasrv. They come back on their images. Either metasrv comes
// back later than they do, or they soon restart again.
func (s *simulation) failPower() {
	again := s.chance(50)
	for _, n := range s.nodes {
		if n.noMetasrv {
			continue
		}
		s.setBackDisk(n)
		if again {
			s.after(s.duration(time.Second), n.restart)
		} else {
			s.cut(n, &n.noMetasrv, "metasrv")
		}
	}
}

// cut sets one of n's flags for some time.
func (s *simulation) cut(n *node, isCut *bool, peer string) {
	s.note("node %d is cut off from %s", n.id, peer)
	*isCut = true
	s.after(s.duration(6*time.Second), func() { *isCut = false })
}

// setBackDisk restarts n on its image.
func (s *simulation) setBackDisk(n *node) {
	if n.image == nil {
		return
	}
	s.note("node %d goes back to its image of epoch %d with the log %v", n.id, n.image.epoch, format(n.image.log.end()))
	s.setBack |= n.log.writes() &^ n.image.log.writes()
	s.anySetBack = true
	n.setBacks++
	n.disk = *n.image
	n.restart()
}

// takeImages copies disks that have all acknowledged writes, until the first disk goes back.
func (s *simulation) takeImages() {
	for _, n := range s.nodes {
		if !s.anySetBack && n.replica != 0 && s.acknowledged&^n.log.writes() == 0 && (n.image == nil || s.chance(5)) {
			n.image = new(n.disk)
		}
	}
}

// changeSchema gives the leaders a new schema. n may become a program that ignores schemas.
func (s *simulation) changeSchema(n *node) {
	n.ignoresSchemas = s.chance(30)
	for _, n := range s.nodes {
		if l := n.leading; l != nil {
			n.schema++
			l.SetSchema(n.schema)
			l.flush()
		}
	}
}
