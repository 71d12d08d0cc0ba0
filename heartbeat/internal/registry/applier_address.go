package registry

import (
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/metasrv/metasrv"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// AddressStateMinVersion is the command version that introduced NodeRecord.address_state.
const AddressStateMinVersion = 4

// nextAddressState returns the AddressState for the new node record next. That state tracks whether
// the node's address has been propagated to the other replicas of its regions. before is the
// previous record, or nil.
func nextAddressState(v state.View, before, next *storagepb.NodeRecord) storagepb.AddressState {
	switch {
	case v.ClusterVersion() < AddressStateMinVersion || !UsesRegionLeases(next):
		return before.GetAddressState()
	case before == nil && state.RestoredAt(v) == 0: // after a restore, even a new node may already host regions
		return storagepb.AddressState_ADDRESS_STATE_ANNOUNCED
	case before.GetPeer().GetAddr() != next.GetPeer().GetAddr():
		return storagepb.AddressState_ADDRESS_STATE_CHANGED
	}
	return before.GetAddressState()
}

// HasUnannouncedAddress reports whether the node's current address may not have been propagated to
// the other replicas of its regions yet.
func HasUnannouncedAddress(record *storagepb.NodeRecord) bool {
	return UsesRegionLeases(record) && record.GetAddressState() != storagepb.AddressState_ADDRESS_STATE_ANNOUNCED
}

// confirmAddresses marks the node addresses in cmd as propagated to their regions. It skips nodes
// whose incarnation or address has changed in the meantime.
func confirmAddresses(tx state.Tx, cmd *storagepb.ConfirmAddresses) (*emptypb.Empty, error) {
	for _, a := range cmd.Addresses {
		id := metasrv.NodeID(a.GetPeer().GetId())
		record, err := readNode(tx, id)
		if err != nil {
			return nil, err
		}
		if HasUnannouncedAddress(record) && record.Incarnation == a.Incarnation && record.GetPeer().GetAddr() == a.GetPeer().GetAddr() {
			record.AddressState = storagepb.AddressState_ADDRESS_STATE_ANNOUNCED
			tx.Put(NodeKey(id), state.Encode(record))
		}
	}
	return &emptypb.Empty{}, nil
}
