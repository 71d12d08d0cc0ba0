package datanode

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// maxDamageTexts keeps the heartbeats of a node with thousands of damaged replicas small.
const maxDamageTexts = 256

// Report returns the replicas for a heartbeat. Damaged and closed replicas are unlisted. So are all
// replicas while the disk can't even store an epoch.
func (m *Manager) Report() client.HeartbeatReport {
	diskErr := m.cfg.Store.LastDiskError()
	regions, disk := m.cfg.Store.Regions(), m.conditionOf(diskErr)
	report := client.HeartbeatReport{NodeStat: &metasrvpb.NodeStat{DiskFull: disk == diskFull, SavesRollbacks: m.savesRollbacks()}}
	report.Health = m.healthReport(diskErr)
	tables := map[metasrv.TableID]bool{}
	for _, id := range regions {
		s := m.state(id)
		if s.ID == 0 {
			continue
		}
		g := m.region(id)
		stat := &metasrvpb.RegionStat{
			RegionId: uint64(id), ReplicaId: uint64(s.ID), TableName: s.Table.GetTableName(),
			Role: s.Role, LeaderEpoch: s.Epoch, ConfVersion: s.ConfVersion, LogEpoch: s.LogEnd.Epoch, LogSequence: s.LogEnd.Seq,
			Demoted: s.Demoted || s.Leads() && g.checkNotResigned(s.Epoch) != nil,
		}
		if disk != diskFails && s.hasOwnDamage() {
			g.describeDamage(stat, s.Damage, len(report.UnlistedStats) < maxDamageTexts)
		}
		if disk == diskFails || s.Damage != nil || g.closed.Load() {
			stat.TableName, report.UnlistedStats = nil, append(report.UnlistedStats, stat)
			continue
		}
		report.Health.Copying = report.Health.GetCopying() || s.Role == learnerRole
		stat.SchemaVersion, stat.SchemaError = s.schemaVersion(), g.lastSchemaError()
		if l := g.leading.Load(); l != nil {
			l.step(func() { stat.ReplicaStates = l.core.ReplicaStates() })
		}
		m.cfg.Store.FillStat(stat)
		if hash := m.lastHash(s); hash != nil {
			report.Hashes = append(report.Hashes, hash)
		}
		tables[id.Table()], report.RegionStats = true, append(report.RegionStats, stat)
	}
	if disk == diskFails {
		report.NodeStat.UnlistedReplicas = uint64(len(regions))
		return report
	}
	report.Fills = m.fillReports()
	report.NodeStat.TableNum, report.NodeStat.RegionNum = uint64(len(tables)), uint64(len(report.RegionStats))
	return report
}

// hasOwnDamage reports whether s has a Damage that a working disk would not end.
func (s ReplicaState) hasOwnDamage() bool {
	return s.Damage != nil && !errors.Is(s.Damage, ErrDiskNotWritable) && !isOutOfSpace(s.Damage)
}

// describeDamage completes the report of a damaged replica.
func (g *region) describeDamage(stat *metasrvpb.RegionStat, damage error, withText bool) {
	stat.Damage = "see the node's log"
	if withText {
		stat.Damage = errorText(damage)
	}
	g.lead() // a Store need not call Refresh
	// metasrv keeps the replica until another log is as long. No other log may get the last write.
	if end := g.acknowledged.Load(); end != nil {
		stat.LogEpoch, stat.LogSequence = end.Epoch, end.Seq
	}
}

// lastHash returns the report of a replica's last hash, or nil.
func (m *Manager) lastHash(s ReplicaState) *metasrvpb.ReplicaHash {
	store, ok := m.cfg.Store.(HashStore)
	if !ok {
		return nil
	}
	hash := store.LastHash(s.Region)
	if hash.Seq == 0 {
		return nil
	}
	report := &metasrvpb.ReplicaHash{RegionId: uint64(s.Region), ReplicaId: uint64(s.ID), LogSequence: hash.Seq}
	if hash.Err != nil {
		report.Error = errorText(hash.Err)
	} else {
		sum := sha256.Sum256(hash.Sum)
		report.Sum = binary.BigEndian.Uint64(sum[:])
	}
	return report
}

// StartHash implements client.HeartbeatConfig.StartHash.
func (m *Manager) StartHash(ctx context.Context, region metasrv.RegionID) (uint64, error) {
	if !supports[HashStore, Verifier](m.cfg.Store) {
		return 0, errors.ErrUnsupported
	}
	s := m.state(region)
	return m.cfg.Store.(HashStore).StartHash(Unthrottled(ctx), &Route{RegionId: uint64(region), ReplicaId: uint64(s.ID), LeaderEpoch: s.Epoch})
}

// Describe implements client.HeartbeatConfig.Describe.
func (m *Manager) Describe(_ context.Context, region metasrv.RegionID, replica metasrv.ReplicaID) client.ReplicaDescription {
	if s := m.state(region); s.ID == replica && s.Damage == nil {
		if s.Table.GetState() == metasrvpb.TableState_TABLE_STATE_UNSPECIFIED && s.Table.GetSchemaVersion() == 0 && s.schemaVersion() == 0 {
			s.Table = nil // it is not from metasrv, and a restore would adopt it without its rule
		}
		return client.ReplicaDescription{Table: s.Table, Config: s.Config}
	}
	return client.ReplicaDescription{}
}
