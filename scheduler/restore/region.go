package restore

import (
	"cmp"
	"maps"
	"slices"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/heartbeat"
	"github.com/metasrv/metasrv/heartbeat/succession"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/router"
)

// replica is a replica that a datanode reports.
type replica struct {
	heartbeat.RegionReport
	node metasrv.NodeID
	// storage is the generation of the node's storage.
	storage uint64
	// described is nil if the node has not described the replica.
	described *metasrvpb.ReplicaDescription
}

func (r replica) id() uint64 { return uint64(r.Replica) }

func (r replica) version() version { return version{r.LeaderEpoch, r.ConfVersion} }

// version orders the configurations of a region.
type version struct{ epoch, conf uint64 }

func versionOf(c *metasrvpb.RegionConfig) version {
	return version{c.GetLeaderEpoch(), c.GetConfVersion()}
}

func (v version) compare(o version) int {
	return cmp.Or(cmp.Compare(v.epoch, o.epoch), cmp.Compare(v.conf, o.conf))
}

// evidence is all that is known about a waiting region.
type evidence struct {
	// backup is the region as the backup has it. It has only an id if the backup lacks it.
	backup   *storagepb.RegionRecord
	reported []replica
	// unclean is true if the table lets replicas lead that are not in sync.
	unclean bool
	// group is the group of the reporting nodes, or "". Such a region has a replica on each node of
	// the group, and nowhere else.
	group string
	// anySilent is true if a registered datanode that may have a replica has not reported.
	anySilent bool
}

// comparison is the result of comparing the replicas of a region.
type comparison struct {
	evidence
	// config is the newest known configuration, or nil. configIsLatest is true if no replica
	// reports a newer one.
	config         *metasrvpb.RegionConfig
	configIsLatest bool
	// latest is the highest version that a replica reports.
	latest version
	// missing has the replicas of config that may be newer than all reported ones.
	missing []*metasrvpb.ReplicaConfig
	// hasAllWrites is true if no unreported replica can have a write that the reported ones lack.
	hasAllWrites bool
}

// compare finds out whether the reported replicas of a region have all acknowledged writes.
//
// A region leader replicates only to the replicas in its configuration, so only they can lead next.
// If all replicas of the newest known configuration report nothing newer, no later leader exists.
func compare(e evidence) comparison {
	c := comparison{evidence: e, config: configOf(e.backup)}
	if slices.ContainsFunc(e.reported, func(r replica) bool { return r.Rows > 0 && r.Log() == succession.Log{} }) {
		// A node doesn't report its log, so logs can't be compared.
		c.reported = slices.Clone(e.reported)
		for i := range c.reported {
			c.reported[i].LogEpoch, c.reported[i].LogSequence = 0, 0
		}
	}
	for _, r := range e.reported {
		c.latest = slices.MaxFunc([]version{c.latest, r.version()}, version.compare)
		// A new learner may know the version of its configuration, but not the replicas.
		if own := r.described.GetConfig(); memberOf(own, r.id()) != nil && (c.config == nil || versionOf(own).compare(versionOf(c.config)) > 0) {
			c.config = own
		}
	}
	c.configIsLatest = c.config != nil && c.latest.compare(versionOf(c.config)) <= 0
	if !c.configIsLatest {
		// The configuration is unknown, so replicas may be on any node. The latest leader reports
		// its peers.
		c.hasAllWrites = !e.anySilent && slices.ContainsFunc(e.reported, func(r replica) bool {
			return e.group != "" || r.Leads() && r.LeaderEpoch == c.latest.epoch && c.hasPeersOf(r)
		})
		return c
	}
	// The leader may know which replicas can have been in sync, and so can have been elected.
	leader := slices.IndexFunc(e.reported, func(r replica) bool {
		return r.described.GetInSyncFinal() && r.id() == c.config.LeaderReplicaId && versionOf(r.described.GetConfig()) == versionOf(c.config)
	})
	for _, m := range c.config.Replicas {
		electable := m.InSync || e.unclean || leader < 0 || slices.Contains(e.reported[leader].described.GetRequestedReplicaIds(), m.ReplicaId)
		if electable && !c.isReported(m.ReplicaId) {
			c.missing = append(c.missing, m)
		}
	}
	c.hasAllWrites = len(c.missing) == 0 && len(e.reported) > 0
	return c
}

// hasPeersOf reports whether all peers of a region leader have been reported. A leader without
// peers is trusted only if the backup has no other replica either.
func (c comparison) hasPeersOf(leader replica) bool {
	sums := map[uint16]bool{0: true} // of all subsets
	for _, r := range c.reported {
		if r.Replica != leader.Replica {
			for _, sum := range slices.Collect(maps.Keys(sums)) {
				sums[sum+heartbeat.PeerHash(r.Replica)] = true
			}
		}
	}
	return sums[leader.Peers] && (leader.Peers != 0 || len(c.backup.GetReplicas()) <= 1)
}

// configOf returns the configuration of a region in the backup, or nil if the backup lacks it.
func configOf(region *storagepb.RegionRecord) *metasrvpb.RegionConfig {
	if len(region.GetReplicas()) == 0 {
		return nil
	}
	config := &metasrvpb.RegionConfig{LeaderEpoch: region.LeaderEpoch, ConfVersion: region.ConfVersion, LeaderReplicaId: region.LeaderReplicaId}
	for _, r := range region.Replicas {
		config.Replicas = append(config.Replicas, &metasrvpb.ReplicaConfig{
			ReplicaId: r.ReplicaId, Peer: &metasrvpb.Peer{Id: r.NodeId}, InSync: r.InSync, Learner: r.Learner,
		})
	}
	return config
}

// memberOf returns a replica of a configuration, or nil.
func memberOf(config *metasrvpb.RegionConfig, id uint64) *metasrvpb.ReplicaConfig {
	if i := slices.IndexFunc(config.GetReplicas(), func(m *metasrvpb.ReplicaConfig) bool { return m.GetReplicaId() == id }); i >= 0 {
		return config.Replicas[i]
	}
	return nil
}

func (c comparison) isReported(id uint64) bool {
	return slices.ContainsFunc(c.reported, func(r replica) bool { return r.id() == id })
}

// member returns a replica of the region's current configuration, or nil if the replica was removed
// or the configuration is unknown.
func (c comparison) member(r replica) *metasrvpb.ReplicaConfig {
	if !c.configIsLatest {
		return nil
	}
	return memberOf(c.config, r.id())
}

// rank orders replicas as candidates for the leadership. The longest log wins. The other criteria
// break ties, also between nodes that report no log.
func (c comparison) rank(a, b replica) int {
	prefer := func(holds func(replica) bool) int {
		switch x, y := holds(a), holds(b); {
		case x == y:
			return 0
		case x:
			return 1
		}
		return -1
	}
	return cmp.Or(
		a.Log().Compare(b.Log()),
		prefer(func(r replica) bool { return c.member(r).GetInSync() }),
		prefer(func(r replica) bool { return r.Role != metasrvpb.ReplicaRole_REPLICA_ROLE_LEARNER }),
		prefer(func(r replica) bool { return c.configIsLatest && r.id() == c.config.LeaderReplicaId }),
		cmp.Compare(a.LeaderEpoch, b.LeaderEpoch),
		prefer(func(r replica) bool { return r.Role == metasrvpb.ReplicaRole_REPLICA_ROLE_LEADER }),
		cmp.Compare(b.node, a.node),
	)
}

// elected returns the region with its newest replica as the leader. There must be a reported
// replica. storage returns the storage generation of a registered node that has not reported.
//
// Learners and removed replicas are left out. Silent replicas stay, but are not in sync.
func (c comparison) elected(storage func(metasrv.NodeID) (uint64, bool)) *storagepb.RegionRecord {
	ranked := slices.SortedFunc(slices.Values(c.reported), func(a, b replica) int { return c.rank(b, a) })
	leader := ranked[0]
	region := &storagepb.RegionRecord{
		RegionId: c.backup.RegionId, LeaderEpoch: c.latest.epoch, ConfVersion: c.latest.conf, LeaderReplicaId: leader.id(),
	}
	for i, r := range ranked {
		m := c.member(r)
		stays := m != nil && !m.Learner || !c.configIsLatest && r.Role != metasrvpb.ReplicaRole_REPLICA_ROLE_LEARNER
		if i == 0 || stays {
			same := c.group != "" || r.Log() == leader.Log() && (m.GetInSync() || !c.configIsLatest && r.Log() != succession.Log{})
			addReplica(region, &storagepb.ReplicaRecord{ReplicaId: r.id(), NodeId: uint64(r.node), InSync: i == 0 || same, StorageGeneration: r.storage})
		}
	}
	for _, m := range c.config.GetReplicas() {
		node := m.GetPeer().GetId()
		if generation, silent := storage(metasrv.NodeID(node)); c.configIsLatest && silent && !m.Learner {
			addReplica(region, &storagepb.ReplicaRecord{ReplicaId: m.ReplicaId, NodeId: node, StorageGeneration: generation})
		}
	}
	slices.SortFunc(region.Replicas, func(a, b *storagepb.ReplicaRecord) int { return cmp.Compare(a.ReplicaId, b.ReplicaId) })
	return region
}

// addReplica adds a replica to a region, unless the region has the replica or its node, or is full.
func addReplica(region *storagepb.RegionRecord, r *storagepb.ReplicaRecord) {
	taken := slices.ContainsFunc(region.Replicas, func(have *storagepb.ReplicaRecord) bool {
		return have.NodeId == r.NodeId || have.ReplicaId == r.ReplicaId
	})
	if !taken && r.ReplicaId != 0 && len(region.Replicas) < router.MaxReplicas {
		region.Replicas = append(region.Replicas, r)
	}
}

// wasServed reports whether a replica shows that its table was committed. created is the version
// with which its region was created.
func (r replica) wasServed(created version) bool {
	return r.Rows > 0 || r.Log() != succession.Log{} || r.version().compare(created) > 0
}
