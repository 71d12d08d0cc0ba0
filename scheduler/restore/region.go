package restore

import (
	"cmp"
	"maps"
	"slices"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/heartbeat"
	"github.com/metasrv/metasrv/heartbeat/succession"
	"github.com/metasrv/metasrv/internal/backuplog"
	"github.com/metasrv/metasrv/internal/watermark"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/router"
)

// reportedReplica is a datanode's report of one replica, with the node's identity.
type reportedReplica struct {
	heartbeat.RegionReport
	node metasrv.NodeID
	// storageGeneration is the generation number of the node's data folder.
	storageGeneration uint64
	// description holds the replica's details, including its region configuration. It is nil until
	// the node has sent them.
	description *metasrvpb.ReplicaDescription
}

func (r reportedReplica) id() uint64 { return uint64(r.Replica) }

func (r reportedReplica) record() *storagepb.ReplicaRecord {
	return &storagepb.ReplicaRecord{ReplicaId: r.id(), NodeId: uint64(r.node), StorageGeneration: r.storageGeneration}
}

func (r reportedReplica) version() configVersion { return configVersion{r.LeaderEpoch, r.ConfVersion} }

// configVersion identifies a region configuration by leader epoch and conf_version, compared in
// that order.
type configVersion struct{ epoch, conf uint64 }

func versionOf(c *metasrvpb.RegionConfig) configVersion {
	return configVersion{c.GetLeaderEpoch(), c.GetConfVersion()}
}

func (v configVersion) compare(o configVersion) int {
	return cmp.Or(cmp.Compare(v.epoch, o.epoch), cmp.Compare(v.conf, o.conf))
}

// regionEvidence holds the backup's record and the datanodes' reports for a region that awaits
// reconciliation.
type regionEvidence struct {
	// backup is the region's record in the backup. Only its id is set if the region is not in the
	// backup.
	backup   *storagepb.RegionRecord
	reported []reportedReplica
	// uncleanFailover is true if the table allows out-of-sync replicas to become the leader.
	uncleanFailover bool
	// group is the datanode group that hosts the region, or "". If set, the region's replicas are
	// on exactly the nodes of that group.
	group string
	// anySilent is true if a report is still missing from any registered datanode that could host a
	// replica.
	anySilent bool
}

// replicaComparison is the result of comparing the replicas of a region.
type replicaComparison struct {
	regionEvidence
	// config is the newest known region configuration, or nil. configIsLatest is true if no replica
	// reports a higher version.
	config         *metasrvpb.RegionConfig
	configIsLatest bool
	// latestVersion is the highest configuration version that any replica reports.
	latestVersion configVersion
	// missing lists the unreported replicas in config that may have newer data than the reported
	// replicas.
	missing []*metasrvpb.ReplicaConfig
	// hasAllWrites is true if the reported replicas are certain to contain every acknowledged
	// write.
	hasAllWrites bool
}

// compareReplicas determines whether the reported replicas of a region contain all acknowledged
// writes.
//
// Only a replica in a region leader's configuration can become the next leader. So if all these
// replicas have reported, and none has a newer configuration, no later leader exists.
func compareReplicas(e regionEvidence) replicaComparison {
	c := replicaComparison{regionEvidence: e, config: configOf(e.backup)}
	if slices.ContainsFunc(e.reported, func(r reportedReplica) bool { return r.Rows > 0 && r.Log() == succession.LogPosition{} }) {
		// A non-empty replica reports no log position, so the replicas can't be ranked by position.
		// Clear all positions.
		c.reported = slices.Clone(e.reported)
		for i := range c.reported {
			c.reported[i].LogEpoch, c.reported[i].LogSequence = 0, 0
		}
	}
	for _, r := range e.reported {
		c.latestVersion = slices.MaxFunc([]configVersion{c.latestVersion, r.version()}, configVersion.compare)
		// Use a replica's configuration only if it lists that replica, because a new learner may
		// know the version but not the members.
		if own := r.description.GetConfig(); findReplicaConfig(own, r.id()) != nil && (c.config == nil || versionOf(own).compare(versionOf(c.config)) > 0) {
			c.config = own
		}
	}
	c.configIsLatest = c.config != nil && c.latestVersion.compare(versionOf(c.config)) <= 0
	if !c.configIsLatest {
		// The latest configuration is unknown, so replicas may be on any node. Require reports from
		// all nodes, including the latest leader and all its peers.
		c.hasAllWrites = !e.anySilent && slices.ContainsFunc(e.reported, func(r reportedReplica) bool {
			return e.group != "" || r.Leads() && r.LeaderEpoch == c.latestVersion.epoch && c.allPeersReported(r)
		})
		return c
	}
	// Look for a report in which the leader declares its in-sync set final. With that report, there
	// is no need to wait for out-of-sync replicas that could never have been elected.
	leader := slices.IndexFunc(e.reported, func(r reportedReplica) bool {
		return r.description.GetInSyncFinal() && r.id() == c.config.LeaderReplicaId && versionOf(r.description.GetConfig()) == versionOf(c.config)
	})
	for _, m := range c.config.Replicas {
		electable := m.InSync || e.uncleanFailover || leader < 0 && !c.hasNeverLed() ||
			leader >= 0 && slices.Contains(e.reported[leader].description.GetRequestedReplicaIds(), m.ReplicaId)
		if electable && !c.isReported(m.ReplicaId) {
			c.missing = append(c.missing, m)
		}
	}
	c.hasAllWrites = len(c.missing) == 0 && len(e.reported) > 0 && !c.isRolledBack()
	return c
}

// isRolledBack reports whether the reported replicas all lack writes that the backup knows of. A
// later election may have accepted that loss, so it returns false after one.
func (c replicaComparison) isRolledBack() bool {
	return len(c.reported) > 0 && c.latestVersion.epoch <= c.backup.GetLeaderEpoch() &&
		!slices.ContainsFunc(c.reported, func(r reportedReplica) bool { return !watermark.IsAbove(c.backup, r.RegionReport) })
}

// allPeersReported reports whether all peers of leader are among the reported replicas. If leader
// reports no peers, the backup must also list at most one replica.
func (c replicaComparison) allPeersReported(leader reportedReplica) bool {
	sums := map[uint16]bool{0: true} // hash sums of all subsets of the other replicas
	for _, r := range c.reported {
		if r.Replica != leader.Replica {
			for _, sum := range slices.Collect(maps.Keys(sums)) {
				sums[sum+heartbeat.PeerHash(r.Replica)] = true
			}
		}
	}
	return sums[leader.Peers] && (leader.Peers != 0 || len(c.backup.GetReplicas()) <= 1)
}

// configOf converts a region record to a RegionConfig. It returns nil if the record has no
// replicas.
func configOf(region *storagepb.RegionRecord) *metasrvpb.RegionConfig {
	if len(region.GetReplicas()) == 0 {
		return nil
	}
	config := &metasrvpb.RegionConfig{LeaderEpoch: region.LeaderEpoch, ConfVersion: region.ConfVersion, LeaderReplicaId: region.LeaderReplicaId, Lineage: region.Lineage}
	for _, r := range region.Replicas {
		config.Replicas = append(config.Replicas, &metasrvpb.ReplicaConfig{
			ReplicaId: r.ReplicaId, Peer: &metasrvpb.Peer{Id: r.NodeId}, InSync: r.InSync, Learner: r.Learner,
		})
	}
	return config
}

// findReplicaConfig returns the replica with the given id in config, or nil.
func findReplicaConfig(config *metasrvpb.RegionConfig, id uint64) *metasrvpb.ReplicaConfig {
	if i := slices.IndexFunc(config.GetReplicas(), func(m *metasrvpb.ReplicaConfig) bool { return m.GetReplicaId() == id }); i >= 0 {
		return config.Replicas[i]
	}
	return nil
}

func (c replicaComparison) isReported(id uint64) bool {
	return slices.ContainsFunc(c.reported, func(r reportedReplica) bool { return r.id() == id })
}

// replicaConfig returns r's entry in the region's latest configuration. It returns nil if r was
// removed or that configuration is unknown.
func (c replicaComparison) replicaConfig(r reportedReplica) *metasrvpb.ReplicaConfig {
	if !c.configIsLatest {
		return nil
	}
	return findReplicaConfig(c.config, r.id())
}

// compareCandidates compares a and b as leader candidates, and is positive if a is better. The most
// advanced log wins. The other criteria decide if the logs are equal or not reported.
func (c replicaComparison) compareCandidates(a, b reportedReplica) int {
	prefer := func(predicate func(reportedReplica) bool) int {
		switch x, y := predicate(a), predicate(b); {
		case x == y:
			return 0
		case x:
			return 1
		}
		return -1
	}
	return cmp.Or(
		a.Log().Compare(b.Log()),
		prefer(func(r reportedReplica) bool { return c.replicaConfig(r).GetInSync() }),
		prefer(func(r reportedReplica) bool { return r.Role != metasrvpb.ReplicaRole_REPLICA_ROLE_LEARNER }),
		prefer(func(r reportedReplica) bool { return c.configIsLatest && r.id() == c.config.LeaderReplicaId }),
		cmp.Compare(a.LeaderEpoch, b.LeaderEpoch),
		prefer(func(r reportedReplica) bool { return r.Role == metasrvpb.ReplicaRole_REPLICA_ROLE_LEADER }),
		cmp.Compare(b.node, a.node),
	)
}

// electLeader builds the region record with the newest reported replica as its leader. c.reported
// must not be empty. storage returns the storage generation of a registered node that has not
// reported.
//
// Learners and removed replicas are omitted. Replicas on nodes that have not reported are kept, but
// marked out of sync.
func (c replicaComparison) electLeader(storage func(metasrv.NodeID) (uint64, bool)) *storagepb.RegionRecord {
	ranked := slices.SortedFunc(slices.Values(c.reported), func(a, b reportedReplica) int { return c.compareCandidates(b, a) })
	leader := ranked[0]
	region := &storagepb.RegionRecord{
		RegionId: c.backup.RegionId, LeaderEpoch: c.latestVersion.epoch, ConfVersion: c.latestVersion.conf, LeaderReplicaId: leader.id(),
	}
	if low := watermark.Of(c.backup); leader.Log().Compare(low) >= 0 {
		watermark.Raise(region, low)
	}
	for i, r := range ranked {
		m := c.replicaConfig(r)
		stays := m != nil && !m.Learner || !c.configIsLatest && r.Role != metasrvpb.ReplicaRole_REPLICA_ROLE_LEARNER
		if i == 0 || stays {
			same := c.group != "" || r.Log() == leader.Log() && (m.GetInSync() || !c.configIsLatest && r.Log() != succession.LogPosition{})
			addReplica(region, &storagepb.ReplicaRecord{ReplicaId: r.id(), NodeId: uint64(r.node), InSync: i == 0 || same, StorageGeneration: r.storageGeneration})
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

// addReplica appends r to region, unless r's id or node is already present or region has
// router.MaxReplicas replicas.
func addReplica(region *storagepb.RegionRecord, r *storagepb.ReplicaRecord) {
	taken := slices.ContainsFunc(region.Replicas, func(have *storagepb.ReplicaRecord) bool {
		return have.NodeId == r.NodeId || have.ReplicaId == r.ReplicaId
	})
	if !taken && r.ReplicaId != 0 && len(region.Replicas) < router.MaxReplicas {
		region.Replicas = append(region.Replicas, r)
	}
}

// hasBeenUsed reports whether r contains data, or has a configuration newer than the given initial
// version. Either proves that the table's creation was committed.
func (r reportedReplica) hasBeenUsed(created configVersion) bool {
	if r.awaitsBackupRows() {
		return false
	}
	return r.Rows > 0 || r.Log() != succession.LogPosition{} || r.version().compare(created) > 0
}

// awaitsBackupRows reports whether r is being filled from a backup of its table, and knows of no
// commit. Such a replica may have any part of its rows.
func (r reportedReplica) awaitsBackupRows() bool {
	return r.Role == metasrvpb.ReplicaRole_REPLICA_ROLE_LEARNER && r.version() == configVersion{backuplog.FirstEpoch, 1}
}
