package registry

import (
	"fmt"
	"iter"
	"strings"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/metasrv/metasrv"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// Node returns the record of a registered node, or ErrNodeNotFound.
func Node(v state.View, id metasrv.NodeID) (*storagepb.NodeRecord, error) {
	record, err := readNode(v, id)
	if err == nil && record == nil {
		return nil, metasrv.ErrNodeNotFound.With("node %d is not registered", id)
	}
	return record, err
}

// EncodedNode returns the encoded record of the given node, or nil if the node is not registered.
// Caches can compare the bytes to detect that the record has changed.
func EncodedNode(v state.View, id metasrv.NodeID) []byte {
	value, _ := v.Get(NodeKey(id))
	return value
}

// Numbers of the fields that are read without decoding the whole record.
const (
	recordPeerField        = 1  // of NodeRecord
	recordInfoField        = 2  // of NodeRecord
	recordIncarnationField = 3  // of NodeRecord
	recordGenerationField  = 6  // of NodeRecord
	recordDrainField       = 8  // of NodeRecord
	peerAddrField          = 2  // of Peer
	infoKeepsLeasesField   = 20 // of NodeInfo
	infoGroupField         = 21 // of NodeInfo
	infoSharedStoreField   = 24 // of NodeInfo
	infoDataVersionsField  = 27 // of NodeInfo
)

// Address extracts the node's address from an encoded NodeRecord, without decoding the rest. It
// returns "" if there is none.
func Address(value []byte) string {
	_, peer := state.Field(value, recordPeerField)
	_, addr := state.Field(peer, peerAddrField)
	return string(addr)
}

// Nodes returns the records of all registered nodes, sorted by id. It decodes every record. In the
// metasrv leader, Tracker.Nodes is cheaper.
func Nodes(v state.View) ([]*storagepb.NodeRecord, error) {
	var records []*storagepb.NodeRecord
	for record, err := range EachNode(v) {
		if err != nil {
			return nil, err
		}
		records = append(records, record)
	}
	return records, nil
}

// EachNode is like Nodes, but decodes one record at a time. The iteration stops after an error.
func EachNode(v state.View) iter.Seq2[*storagepb.NodeRecord, error] {
	return func(yield func(*storagepb.NodeRecord, error) bool) {
		for key, value := range v.Ascend(NodePrefix, NodeKeyRangeEnd) {
			if record, err := DecodeNode(key, value); !yield(record, err) || err != nil {
				return
			}
		}
	}
}

// DecodeNodeChange decodes the old and new node records in c. A record that doesn't exist is nil.
// ok is false if c's key is not a node key.
func DecodeNodeChange(c *state.Change) (before, after *storagepb.NodeRecord, ok bool, err error) {
	if !strings.HasPrefix(c.Key, NodePrefix) {
		return nil, nil, false, nil
	}
	if c.Prev != nil {
		if before, err = DecodeNode(c.Key, c.Prev); err != nil {
			return nil, nil, true, err
		}
	}
	if c.Value != nil {
		after, err = DecodeNode(c.Key, c.Value)
	}
	return before, after, true, err
}

// Registration returns a summary of the node's record, or false if the node is not registered. It
// decodes only the needed fields, because table creation calls it for every replica.
func Registration(v state.View, id metasrv.NodeID) (metasrv.Registration, bool) {
	value, ok := v.Get(NodeKey(id))
	if !ok {
		return metasrv.Registration{}, false
	}
	return withGroupWriter(v, id, RegistrationIn(value)), true
}

// withGroupWriter returns r with GroupWriter set to whether the given node is the in-sync writer of
// its group.
func withGroupWriter(v state.View, id metasrv.NodeID, r metasrv.Registration) metasrv.Registration {
	if r.Group != "" {
		g, err := Group(v, r.Group)
		r.GroupWriter = err == nil && g.WriterNodeId == uint64(id) && MemberOf(g, uint64(id)).GetInSync()
	}
	return r
}

// RegistrationIn extracts a Registration from an encoded NodeRecord. It leaves GroupWriter unset,
// because the writer is stored in the group's record.
func RegistrationIn(value []byte) metasrv.Registration {
	var r metasrv.Registration
	_ = state.EachField(value, func(number protowire.Number, n uint64, bytes []byte) error {
		switch number {
		case recordInfoField:
			keeps, _ := state.Field(bytes, infoKeepsLeasesField)
			_, group := state.Field(bytes, infoGroupField)
			store, _ := state.Field(bytes, infoSharedStoreField)
			r.Group, r.SharedStore = string(group), metasrv.StoreID(store)
			r.KeepsLeases = keeps != 0 && r.Group == ""
		case recordIncarnationField:
			r.Incarnation = metasrv.Incarnation(n)
		case recordGenerationField:
			r.StorageGeneration = n
		case recordDrainField:
			r.Draining = n != 0
		}
		return nil
	})
	return r
}

// RoleOf returns the node's role, which defaults to datanode.
func RoleOf(record *storagepb.NodeRecord) metasrvpb.NodeRole {
	if role := record.GetInfo().GetRole(); role != metasrvpb.NodeRole_NODE_ROLE_UNSPECIFIED {
		return role
	}
	return metasrvpb.NodeRole_NODE_ROLE_DATANODE
}

// RoleName returns the name of a role for messages.
func RoleName(role metasrvpb.NodeRole) string {
	if role == metasrvpb.NodeRole_NODE_ROLE_FRONTEND {
		return "frontend"
	}
	return "datanode"
}

// readNode returns the record of a node, or nil if it is not registered.
func readNode(v state.View, id metasrv.NodeID) (*storagepb.NodeRecord, error) {
	key := NodeKey(id)
	value, ok := v.Get(key)
	if !ok {
		return nil, nil
	}
	return DecodeNode(key, value)
}

// DecodeNode decodes a node's record. An error names key.
func DecodeNode(key string, value []byte) (*storagepb.NodeRecord, error) {
	record := &storagepb.NodeRecord{}
	if err := state.Decode(value, record); err != nil {
		return nil, fmt.Errorf("%s: %w", key, err)
	}
	return record, nil
}

// UsesRegionLeases reports whether the node uses per-region leases. Group members don't, because a
// group's writer holds one lease for the whole node.
func UsesRegionLeases(record *storagepb.NodeRecord) bool {
	return usesLeases(record) && record.GetInfo().GetGroup() == ""
}

// CanBeGroupWriter reports whether the node is eligible to be its group's writer.
func CanBeGroupWriter(record *storagepb.NodeRecord) bool {
	return usesLeases(record) && record.GetInfo().GetGroup() != "" && !record.GetLegacy()
}

// usesLeases reports whether the node honors leases and reports a storage UUID. The UUID lets a
// restarted process skip waiting for its old leases, because only one process at a time can use a
// storage.
func usesLeases(record *storagepb.NodeRecord) bool {
	return record.GetInfo().GetKeepsLeases() && record.GetInfo().GetStorageUuid() != ""
}

// StaleIncarnationError returns the ErrStaleIncarnation for a process that another one has
// replaced.
func StaleIncarnationError(id metasrv.NodeID, incarnation, current metasrv.Incarnation) error {
	return metasrv.ErrStaleIncarnation.With("incarnation %d of node %d has ended, because another process has registered as incarnation %d",
		incarnation, id, current)
}
