package storagepb

import (
	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv/proto/metasrv/storage/wire"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// WireSize implements state.CodedByHand.
func (m *RouteRecord) WireSize() (int, bool) {
	s := wire.Sizer{}
	if !s.CheckNonNil(m != nil) {
		return s.Size()
	}
	s.CheckUnknownFields(m.unknownFields)
	s.Varint(m.TableId)
	s.Varint(m.RouteVersion)
	for _, region := range m.Regions {
		s.AddNested(region.size())
	}
	s.Varint(uint64(m.Replicas))
	s.Add(wire.SizeBool(m.UncleanFailover))
	s.Varint(uint64(m.Storage))
	s.Add(wire.SizeEnums(m.RequiredAbilities))
	s.Varint(uint64(m.NextRegionNumber))
	s.Varint(uint64(m.MinInSyncReplicas))
	s.Add(wire.SizeBool(m.MinInSyncIsExplicit))
	s.Varint(m.SharedStoreId)
	s.Add(wire.SizeBool(m.ReplicasIsFallback))
	return s.Size()
}

func (m *RegionRecord) size() (s wire.Sizer) {
	if !s.CheckNonNil(m != nil) {
		return s
	}
	s.CheckUnknownFields(m.unknownFields)
	s.Varint(m.RegionId)
	s.Varint(uint64(m.PartitionNumber))
	s.Message(m.Partition)
	s.Varint(m.LeaderEpoch)
	s.Varint(m.ConfVersion)
	s.Varint(m.LeaderReplicaId)
	for _, replica := range m.Replicas {
		if s.CheckNonNil(replica != nil) {
			s.CheckUnknownFields(replica.unknownFields)
			s.Add(wire.SizeMessage(replica.size()))
		}
	}
	s.Add(wire.SizeBool(m.Demoting))
	s.Message(m.Lineage)
	s.Varint(m.WatermarkEpoch)
	s.Varint(m.WatermarkSequence)
	s.Varint(m.RecoveredEpoch)
	for _, start := range m.EpochStarts {
		if s.CheckNonNil(start != nil) {
			s.CheckUnknownFields(start.unknownFields)
			s.Add(wire.SizeMessage(start.size()))
		}
	}
	return s
}

func (m *EpochStart) size() int {
	return wire.SizeVarint(m.LeaderEpoch) + wire.SizeVarint(m.LogSequence)
}

func (m *ReplicaRecord) size() int {
	return wire.SizeVarint(m.ReplicaId) + wire.SizeVarint(m.NodeId) + wire.SizeVarint(m.PlannedIncarnation) +
		wire.SizeBool(m.InSync) + wire.SizeBool(m.Dropped) +
		wire.SizeBool(m.Learner) + wire.SizeVarint(m.StorageGeneration) + wire.SizeBool(m.Eligible)
}

// AppendWire implements state.CodedByHand.
func (m *RouteRecord) AppendWire(b []byte) []byte {
	b = wire.AppendVarint(b, 1, m.TableId)
	b = wire.AppendVarint(b, 2, m.RouteVersion)
	for _, region := range m.Regions {
		s := region.size()
		n, _ := s.Size()
		b = region.appendWire(wire.AppendMessageHeader(b, 3, n))
	}
	b = wire.AppendVarint(b, 4, uint64(m.Replicas))
	b = wire.AppendBool(b, 5, m.UncleanFailover)
	b = wire.AppendVarint(b, 6, uint64(m.Storage))
	b = wire.AppendEnums(b, 7, m.RequiredAbilities)
	b = wire.AppendVarint(b, 10, uint64(m.NextRegionNumber))
	b = wire.AppendVarint(b, 11, uint64(m.MinInSyncReplicas))
	b = wire.AppendBool(b, 12, m.MinInSyncIsExplicit)
	b = wire.AppendVarint(b, 13, m.SharedStoreId)
	return wire.AppendBool(b, 15, m.ReplicasIsFallback)
}

func (m *RegionRecord) appendWire(b []byte) []byte {
	b = wire.AppendVarint(b, 1, m.RegionId)
	b = wire.AppendVarint(b, 2, uint64(m.PartitionNumber))
	b = wire.AppendMessage(b, 3, m.Partition)
	b = wire.AppendVarint(b, 4, m.LeaderEpoch)
	b = wire.AppendVarint(b, 5, m.ConfVersion)
	b = wire.AppendVarint(b, 6, m.LeaderReplicaId)
	for _, replica := range m.Replicas {
		b = wire.AppendMessageHeader(b, 7, replica.size())
		b = wire.AppendVarint(b, 1, replica.ReplicaId)
		b = wire.AppendVarint(b, 2, replica.NodeId)
		b = wire.AppendVarint(b, 3, replica.PlannedIncarnation)
		b = wire.AppendBool(b, 4, replica.InSync)
		b = wire.AppendBool(b, 5, replica.Dropped)
		b = wire.AppendBool(b, 6, replica.Learner)
		b = wire.AppendVarint(b, 7, replica.StorageGeneration)
		b = wire.AppendBool(b, 8, replica.Eligible)
	}
	b = wire.AppendBool(b, 8, m.Demoting)
	b = wire.AppendMessage(b, 9, m.Lineage)
	b = wire.AppendVarint(b, 10, m.WatermarkEpoch)
	b = wire.AppendVarint(b, 11, m.WatermarkSequence)
	b = wire.AppendVarint(b, 12, m.RecoveredEpoch)
	for _, start := range m.EpochStarts {
		b = wire.AppendMessageHeader(b, 13, start.size())
		b = wire.AppendVarint(b, 1, start.LeaderEpoch)
		b = wire.AppendVarint(b, 2, start.LogSequence)
	}
	return b
}

// DecodeWire implements state.CodedByHand.
func (m *RouteRecord) DecodeWire(b []byte) bool {
	r := wire.Read(b)
	m.TableId = r.Varint(1)
	m.RouteVersion = r.Varint(2)
	var regions wire.Slab[RegionRecord]
	var replicas wire.Slab[ReplicaRecord]
	var starts wire.Slab[EpochStart]
	m.Regions = regions.Alloc(m.Regions, r.Count(3), 1)
	for i, region := range m.Regions {
		if !region.decode(r.Bytes(3), &replicas, &starts, len(m.Regions)-i) {
			return false
		}
	}
	m.Replicas = uint32(r.Varint(4))
	m.UncleanFailover = r.Bool(5)
	m.Storage = metasrvpb.StorageKind(r.Varint(6))
	m.RequiredAbilities = wire.Enums[metasrvpb.Ability](&r, 7)
	m.NextRegionNumber = uint32(r.Varint(10))
	m.MinInSyncReplicas = uint32(r.Varint(11))
	m.MinInSyncIsExplicit = r.Bool(12)
	m.SharedStoreId = r.Varint(13)
	m.ReplicasIsFallback = r.Bool(15)
	return r.Done()
}

func (m *RegionRecord) decode(b []byte, replicas *wire.Slab[ReplicaRecord], starts *wire.Slab[EpochStart], lists int) bool {
	r := wire.Read(b)
	m.RegionId = r.Varint(1)
	m.PartitionNumber = uint32(r.Varint(2))
	m.Partition = wire.Message(&r, 3, m.Partition)
	m.LeaderEpoch = r.Varint(4)
	m.ConfVersion = r.Varint(5)
	m.LeaderReplicaId = r.Varint(6)
	m.Replicas = replicas.Alloc(m.Replicas, r.Count(7), lists)
	for _, replica := range m.Replicas {
		f := wire.Read(r.Bytes(7))
		replica.ReplicaId = f.Varint(1)
		replica.NodeId = f.Varint(2)
		replica.PlannedIncarnation = f.Varint(3)
		replica.InSync = f.Bool(4)
		replica.Dropped = f.Bool(5)
		replica.Learner = f.Bool(6)
		replica.StorageGeneration = f.Varint(7)
		replica.Eligible = f.Bool(8)
		if !f.Done() {
			return false
		}
	}
	m.Demoting = r.Bool(8)
	m.Lineage = wire.Message(&r, 9, m.Lineage)
	m.WatermarkEpoch = r.Varint(10)
	m.WatermarkSequence = r.Varint(11)
	m.RecoveredEpoch = r.Varint(12)
	m.EpochStarts = starts.Alloc(m.EpochStarts, r.Count(13), lists)
	for _, start := range m.EpochStarts {
		f := wire.Read(r.Bytes(13))
		start.LeaderEpoch = f.Varint(1)
		start.LogSequence = f.Varint(2)
		if !f.Done() {
			return false
		}
	}
	return r.Done()
}

// LeftToProtobuf implements state.CodedByHand.
func (m *RouteRecord) LeftToProtobuf() []proto.Message {
	var list []proto.Message
	for _, region := range m.GetRegions() {
		if region.Partition != nil {
			list = append(list, region.Partition)
		}
		if region.Lineage != nil {
			list = append(list, region.Lineage)
		}
	}
	return list
}
