package storagepb

// CountsAsInSync reports whether the replica counts towards the minimum of in-sync replicas. Unlike
// InSync, it is false for an eligible replica.
func (m *ReplicaRecord) CountsAsInSync() bool { return m.GetInSync() && !m.GetEligible() }
