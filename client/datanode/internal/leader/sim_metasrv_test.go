package leader

import (
	"fmt"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

const leaseLength = time.Second

// report is a heartbeat.
type report struct {
	node                  *node
	incarnation, sequence uint64
	disk
	sentAt     time.Time
	leadership *leadership
	resigned   bool
	change     *metasrvpb.InSyncChange
}

// metasrvModel has the rules of metasrv for one region: see heartbeat/LEASES.md. Unlike metasrv,
// it also elects replicas that it knows to be on old disks.
type metasrvModel struct {
	*simulation
	// config is never changed in place.
	config      *metasrvpb.RegionConfig
	lastReplica uint64
	// keepsEligible is the setting eligible_leader_replicas.
	keepsEligible bool
	// refuses makes it refuse all changes of the current version.
	refuses bool
	// leaseEnd is the end of the last lease. There is no new one while electing is true.
	leaseEnd time.Time
	electing bool
	// agreed is the leadership that has reported the current configuration at some time.
	agreed *leadership
	// latest has the newest report of each node. Its log is the watermark for the next process.
	latest map[*node]report
	// rolledBackEpoch is the last epoch whose leader has fallen below its watermark.
	rolledBackEpoch uint64
	// owed has the writes that were acknowledged when each replica was removed.
	owed map[uint64]writes
	// sealed is the leadership that has reported the current seal, or nil.
	sealed *leadership
}

// commit makes a new version of the configuration.
func (m *metasrvModel) commit(change func(*metasrvpb.RegionConfig)) {
	next := proto.CloneOf(m.config)
	next.ConfVersion++
	change(next)
	m.config = next
	m.refuses = m.chance(5)
	if !next.GetLineage().GetSealed() {
		m.sealed = nil
	}
	if m.tracing {
		m.note("metasrv commits %s", describe(next))
	}
}

func (m *metasrvModel) receive(r report) {
	n := r.node
	if r.incarnation < m.latest[n].incarnation || m.checkWatermark(r) {
		return
	}
	respond := func(deliver func()) {
		m.transmit(n.reachesMetasrv, nil, func() {
			if n.incarnation == r.incarnation {
				deliver()
			}
		})
	}
	isLeader := r.replica == m.config.GetLeaderReplicaId() && r.epoch == m.config.GetLeaderEpoch()
	if isLeader && r.resigned {
		m.electing = true
	}
	if r.leadership != nil {
		covered := isLeader && m.grantLease(r)
		respond(func() { n.takeLease(r, covered) })
	}
	if r.change != nil {
		result := m.changeInSync(r.change)
		respond(func() { n.takeResult(result) })
	}
	if instruction := m.instructionFor(r); instruction != nil {
		respond(instruction)
	}
}

// checkWatermark reports whether r is from a leader that must be replaced, because its log is
// shorter than before its restart.
func (m *metasrvModel) checkWatermark(r report) (rolledBack bool) {
	before := m.latest[r.node]
	if r.sequence > before.sequence {
		m.latest[r.node] = r
	}
	if r.replica != m.config.GetLeaderReplicaId() {
		return false
	}
	if r.incarnation > before.incarnation && r.replica == before.replica && before.log.end().isAfter(r.log.end()) {
		m.rolledBackEpoch, m.electing = m.config.GetLeaderEpoch(), true
	}
	return m.rolledBackEpoch == m.config.GetLeaderEpoch()
}

func (m *metasrvModel) grantLease(r report) bool {
	if r.config.GetConfVersion() == m.config.GetConfVersion() {
		m.agreed = r.leadership
		if r.config.GetLineage().GetSealed() {
			m.sealed = r.leadership
		}
	}
	if m.electing || m.agreed != r.leadership {
		return false
	}
	m.leaseEnd = m.time.Add(leaseLength)
	return true
}

func (m *metasrvModel) changeInSync(c *metasrvpb.InSyncChange) *metasrvpb.InSyncResult {
	result := &metasrvpb.InSyncResult{ReplicaId: c.GetReplicaId(), Change: c}
	switch {
	case m.refuses || c.GetLeaderEpoch() != m.config.GetLeaderEpoch() || c.GetConfVersion() != m.config.GetConfVersion():
		result.Refused = "refused"
	case c.GetFork() != nil || !proto.Equal(m.withInSyncSet(m.config, c.GetInSyncReplicaIds()), m.config):
		m.commit(func(next *metasrvpb.RegionConfig) {
			next.Replicas = m.withInSyncSet(next, c.GetInSyncReplicaIds()).GetReplicas()
			if c.GetFork() != nil {
				m.reached["a fork"]++
				next.LeaderEpoch++
				next.Forks = append(next.Forks, c.GetFork())
			}
		})
	}
	result.LeaderEpoch, result.ConfVersion = m.config.GetLeaderEpoch(), m.config.GetConfVersion()
	result.EligibleReplicaIds = eligibleSet(m.config)
	result.InSyncReplicaIds = slices.Concat(inSyncSet(m.config), result.EligibleReplicaIds)
	return result
}

// withInSyncSet returns a copy of config with the given in-sync set.
func (m *metasrvModel) withInSyncSet(config *metasrvpb.RegionConfig, set []uint64) *metasrvpb.RegionConfig {
	config = proto.CloneOf(config)
	keepsLeavers := m.keepsEligible && len(set) < int(config.GetMinInSyncReplicas())
	for _, r := range config.GetReplicas() {
		listed := slices.Contains(set, r.GetReplicaId())
		r.Eligible = keepsLeavers && r.GetInSync() && !listed
		r.InSync = listed || r.GetEligible()
		r.Learner = r.GetLearner() && !listed
	}
	return config
}

// instructionFor returns what the node of r must do, or nil.
func (m *metasrvModel) instructionFor(r report) func() {
	n, config := r.node, m.config
	placed := replicaOn(config, n).GetReplicaId()
	switch {
	case r.replica != 0 && r.replica != placed:
		return m.dropInstruction(r)
	case placed == 0 || r.config.GetConfVersion() == config.GetConfVersion():
		return nil
	case r.replica == 0:
		return func() {
			if n.replica == 0 {
				n.disk = disk{replica: placed}
				n.process = process{}
				n.assign(placed, config)
			}
		}
	}
	return func() { n.assign(placed, config) }
}

// dropInstruction drops a removed replica, once a leader that has verified its log has a lease.
func (m *metasrvModel) dropInstruction(r report) func() {
	l := m.agreed
	if l == nil || l.ended || !l.verified || l.epoch != m.config.GetLeaderEpoch() {
		return nil
	}
	n, forks := r.node, m.config.GetForks()
	onlyHere := m.owed[r.replica] &^ l.node.log.writes()
	return func() {
		if n.replica != r.replica {
			return
		}
		m.note("node %d drops its replica", n.id)
		n.save(forks)
		m.checkDiscard(n, n.log.writes()&onlyHere)
		n.stopLeading()
		n.disk, n.image = disk{}, nil
	}
}

// elect ends a withholding of leases, after the last lease.
func (m *metasrvModel) elect() {
	if !m.electing || m.time.Before(m.leaseEnd) {
		return
	}
	m.electing = false
	m.commit(func(next *metasrvpb.RegionConfig) {
		old := ReplicaIn(next, next.GetLeaderReplicaId())
		next.LeaderEpoch++
		next.LeaderReplicaId = pick(m.simulation, slices.Concat(inSyncSet(next), eligibleSet(next)))
		if ReplicaIn(next, next.GetLeaderReplicaId()).GetEligible() {
			m.reached["an eligible replica is elected"]++
			next.Replicas = m.withInSyncSet(next, []uint64{next.GetLeaderReplicaId()}).GetReplicas()
			return
		}
		old.InSync = old.GetReplicaId() == next.GetLeaderReplicaId() || m.chance(50)
	})
}

// toggleReplica adds a learner on n, or removes n's replica unless it leads.
func (m *metasrvModel) toggleReplica(n *node) {
	switch id := replicaOn(m.config, n).GetReplicaId(); id {
	case m.config.GetLeaderReplicaId():
	case 0:
		m.lastReplica++
		learner := &metasrvpb.ReplicaConfig{ReplicaId: m.lastReplica, Peer: &metasrvpb.Peer{Id: n.id}, Learner: true}
		m.commit(func(next *metasrvpb.RegionConfig) { next.Replicas = append(next.Replicas, learner) })
	default:
		m.owed[id] = m.acknowledged
		m.commit(func(next *metasrvpb.RegionConfig) {
			next.Replicas = slices.DeleteFunc(next.Replicas, func(r *metasrvpb.ReplicaConfig) bool { return r.GetReplicaId() == id })
		})
	}
}

// markOutOfSync shrinks the in-sync set without the leader.
func (m *metasrvModel) markOutOfSync(n *node) {
	if r := replicaOn(m.config, n); r.GetInSync() && r.GetReplicaId() != m.config.GetLeaderReplicaId() {
		m.commit(func(next *metasrvpb.RegionConfig) {
			set := slices.DeleteFunc(inSyncSet(next), func(id uint64) bool { return id == r.GetReplicaId() })
			next.Replicas = m.withInSyncSet(next, set).GetReplicas()
			if r.GetEligible() {
				replicaOn(next, n).InSync = false
				replicaOn(next, n).Eligible = false
			}
		})
	}
}

func (m *metasrvModel) setSealed(sealed bool) {
	m.commit(func(next *metasrvpb.RegionConfig) { next.Lineage = &metasrvpb.Lineage{Sealed: sealed} })
}

func describe(config *metasrvpb.RegionConfig) string {
	text := fmt.Sprintf("version %d in epoch %d", config.GetConfVersion(), config.GetLeaderEpoch())
	for _, r := range config.GetReplicas() {
		role := "is out of sync"
		switch {
		case r.GetReplicaId() == config.GetLeaderReplicaId():
			role = "leads"
		case r.GetEligible():
			role = "is eligible"
		case r.GetInSync():
			role = "is in sync"
		}
		text += fmt.Sprintf(", node %d (replica %d) %s", r.GetPeer().GetId(), r.GetReplicaId(), role)
	}
	if config.GetLineage().GetSealed() {
		text += ", sealed"
	}
	return text
}

func inSyncSet(config *metasrvpb.RegionConfig) (ids []uint64) {
	for _, r := range config.GetReplicas() {
		if r.GetInSync() && !r.GetEligible() {
			ids = append(ids, r.GetReplicaId())
		}
	}
	return ids
}

func eligibleSet(config *metasrvpb.RegionConfig) (ids []uint64) {
	for _, r := range config.GetReplicas() {
		if r.GetEligible() {
			ids = append(ids, r.GetReplicaId())
		}
	}
	return ids
}

// replicaOn returns the replica that config places on n, or nil.
func replicaOn(config *metasrvpb.RegionConfig, n *node) *metasrvpb.ReplicaConfig {
	for _, r := range config.GetReplicas() {
		if r.GetPeer().GetId() == n.id {
			return r
		}
	}
	return nil
}
