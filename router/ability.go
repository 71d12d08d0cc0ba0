package router

import (
	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/heartbeat"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// RequiredAbilities returns the abilities that a datanode needs to get a replica of route.
func RequiredAbilities(route *storagepb.RouteRecord) metasrvpb.AbilitySet {
	return metasrvpb.AbilitiesOf(route.GetRequiredAbilities()...)
}

// requiredAbilitiesField is the number of RouteRecord.required_abilities.
const requiredAbilitiesField = 7

// RequiredAbilities is like the function RequiredAbilities, but doesn't decode the route.
func (r StoredRoute) RequiredAbilities() (s metasrvpb.AbilitySet) {
	_, packed := state.Field(r.Value, requiredAbilitiesField)
	for _, number := range packed { // numbers below 64 take one byte
		s |= metasrvpb.AbilitiesOf(metasrvpb.Ability(number))
	}
	return s
}

// AddAbilities adds to the requirements in route without checking any node. It is for a restore,
// which learns that a table has already used the abilities.
func AddAbilities(route *storagepb.RouteRecord, abilities metasrvpb.AbilitySet) {
	route.RequiredAbilities = (RequiredAbilities(route) | abilities).List()
}

// RequireAbility adds ability to the requirements in route, which the caller must then store. It
// returns ErrNodeLacksAbility if a replica is on a node without the ability, or ErrClusterVersion.
// Replicas on removed nodes don't count. After an error, route is unchanged.
func RequireAbility(v state.View, route *storagepb.RouteRecord, ability metasrvpb.Ability) error {
	if err := checkAbilitiesAreRecorded(v); err != nil {
		return err
	}
	wanted, checked := metasrvpb.AbilitiesOf(ability), map[uint64]bool{}
	for _, replica := range allReplicas(route) {
		id := metasrv.NodeID(replica.NodeId)
		if checked[replica.NodeId] || heartbeat.EncodedNode(v, id) == nil {
			continue
		}
		checked[replica.NodeId] = true
		node, err := heartbeat.Node(v, id)
		if err != nil {
			return err
		}
		if wanted.MissingIn(node.Info) != 0 && IsShared(route) {
			return metasrv.ErrNodeLacksAbility.With("table %d is on shared storage, where datanode %d at %s doesn't support %s",
				route.TableId, id, node.Peer.GetAddr(), wanted.Phrase())
		}
		if wanted.MissingIn(node.Info) != 0 {
			return metasrv.ErrNodeLacksAbility.With("datanode %d at %s has a replica of table %d, but lacks %s. Upgrade the datanode, or move its replicas away: metactl node drain %d",
				id, node.Peer.GetAddr(), route.TableId, wanted.Phrase(), id)
		}
	}
	AddAbilities(route, wanted)
	return nil
}

// CheckAbilities returns ErrNodeLacksAbility unless node has all abilities that route requires.
func CheckAbilities(node *storagepb.NodeRecord, route *storagepb.RouteRecord) error {
	if missing := RequiredAbilities(route).MissingIn(node.GetInfo()); missing != 0 {
		return metasrv.ErrNodeLacksAbility.With("datanode %d at %s lacks %s, which table %d requires. Upgrade the datanode, or choose another one",
			node.GetPeer().GetId(), node.GetPeer().GetAddr(), missing.Phrase(), route.TableId)
	}
	return nil
}

// CheckNodeAbilities is like CheckAbilities, but reads the node's record. It also checks that the
// node uses the store of route, and supports the data version of its cohort.
func CheckNodeAbilities(v state.View, id metasrv.NodeID, route *storagepb.RouteRecord) error {
	if node, registered := heartbeat.Registration(v, id); registered {
		if err := checkStore(id, node.SharedStore, metasrv.StoreID(route.GetSharedStoreId())); err != nil {
			return err
		}
	}
	if err := heartbeat.CheckDataVersion(v, id); err != nil && !heartbeat.MayOpenRestoredRegions(v, id) {
		return err
	}
	if RequiredAbilities(route) == 0 {
		return nil
	}
	node, err := heartbeat.Node(v, id)
	if err != nil {
		return err
	}
	return CheckAbilities(node, route)
}

// CheckFrontends returns ErrNodeLacksAbility if a registered frontend lacks ability, or
// ErrClusterVersion. A silent frontend counts, because it may still reach the datanodes.
func CheckFrontends(v state.View, ability metasrvpb.Ability) error {
	if err := checkAbilitiesAreRecorded(v); err != nil {
		return err
	}
	wanted := metasrvpb.AbilitiesOf(ability)
	for node, err := range heartbeat.EachNode(v) {
		if err != nil {
			return err
		}
		if heartbeat.RoleOf(node) == metasrvpb.NodeRole_NODE_ROLE_FRONTEND && wanted.MissingIn(node.Info) != 0 {
			return metasrv.ErrNodeLacksAbility.With("frontend %d at %s lacks %s. Upgrade the frontend. If it has stopped for good: metactl node remove %d",
				node.Peer.GetId(), node.Peer.GetAddr(), wanted.Phrase(), node.Peer.GetId())
		}
	}
	return nil
}

// checkCreationAbilities returns ErrNodeLacksAbility if a node couldn't serve the table of cmd.
func checkCreationAbilities(v state.View, cmd *storagepb.CreateTable) error {
	if cmd.PartitionRule.GetExpression() != nil {
		return CheckFrontends(v, metasrvpb.Ability_ABILITY_EXPRESSION_RULE)
	}
	return nil
}

func checkAbilitiesAreRecorded(v state.View) error {
	if version := v.ClusterVersion(); version < heartbeat.AbilitiesMinVersion {
		return metasrv.ErrClusterVersion.With("this change needs cluster version %d, but the cluster has version %d. Upgrade all members",
			heartbeat.AbilitiesMinVersion, version)
	}
	return nil
}
