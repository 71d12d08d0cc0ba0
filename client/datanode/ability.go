package datanode

import metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"

// Expirer is a Store or a Replica that removes rows after their table's time to live. It must
// take the time from Node.ExpiryTime or client.RegionKeeper.ExpiryTime, and pause without one.
// AgentConfig.FillNodeStat should report repeated failures as ExpiryError.
type Expirer interface {
	// ExpiresRows only marks the type. It is never called.
	ExpiresRows()
}

// Abilities returns the abilities that an Agent announces to metasrv. They follow from the optional
// interfaces of the Store or, in a Node, of the replica type, which must not be an interface.
func (m *Manager) Abilities() (list []metasrvpb.Ability) {
	if supports[SchemaStore, SchemaReplica](m.cfg.Store) {
		list = append(list, metasrvpb.Ability_ABILITY_ALTER)
	}
	if supports[Expirer, Expirer](m.cfg.Store) {
		list = append(list, metasrvpb.Ability_ABILITY_TTL)
	}
	if supports[FillStore, Filler](m.cfg.Store) {
		list = append(list, metasrvpb.Ability_ABILITY_REPARTITION)
	}
	return append(list, metasrvpb.Ability_ABILITY_TRUNCATE, metasrvpb.Ability_ABILITY_MIN_IN_SYNC, metasrvpb.Ability_ABILITY_ELIGIBLE_REPLICAS)
}

// supports reports whether store implements S. The store of a Node only passes calls on, so its
// replica type must implement R.
func supports[S, R any](store Store) bool {
	if folder, ok := store.(interface{ zeroReplica() Replica }); ok {
		_, ok = folder.zeroReplica().(R)
		return ok
	}
	_, ok := store.(S)
	return ok
}

func (*folderStore[R]) zeroReplica() Replica {
	var zero R
	return zero
}
