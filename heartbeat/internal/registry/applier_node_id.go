package registry

import (
	"bytes"
	"fmt"

	"github.com/metasrv/metasrv"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

const (
	// assignedIDsMinVersion is the command version that introduced ASSIGN_NODE_ID and
	// NodeInfo.ephemeral.
	assignedIDsMinVersion = 5
	// assignedIDRate keeps the ids after a restore at 9 or 10 digits.
	assignedIDRate state.SequenceRate = 10
	// reservationMs is how long a reservation answers retries. Its id stays valid afterwards.
	reservationMs = 10 * 60_000
	// exclusiveMs is how long a datanode has to register before another process may get its id.
	exclusiveMs     = 10_000
	maxReservations = 4096
)

// assignNodeID applies the ASSIGN_NODE_ID command. A reservation holds the name until the node
// registers. From then on only the node's label does, so a restored cluster learns names again.
func assignNodeID(tx state.Tx, cmd *storagepb.AssignNodeId) (*storagepb.AssignNodeIdResult, error) {
	if err := validateAssignment(cmd); err != nil {
		return nil, err
	}
	id, err := NodeByName(tx, cmd.Role, cmd.Name)
	if err == nil && id == 0 {
		id, err = reserveNodeID(tx, cmd)
	}
	if err != nil {
		return nil, err
	}
	return &storagepb.AssignNodeIdResult{NodeId: uint64(id)}, nil
}

func validateAssignment(cmd *storagepb.AssignNodeId) error {
	switch {
	case cmd.Role != metasrvpb.NodeRole_NODE_ROLE_DATANODE && cmd.Role != metasrvpb.NodeRole_NODE_ROLE_FRONTEND:
		return metasrv.InvalidArgument("role", "role %d is unknown", cmd.Role)
	case len(cmd.Name) > metasrv.MaxNodeNameBytes:
		return metasrv.InvalidArgument("name", "has %d bytes, at most %d are allowed", len(cmd.Name), metasrv.MaxNodeNameBytes)
	case cmd.Name == "" && cmd.Nonce == 0:
		return metasrv.InvalidArgument("nonce", "is 0: a node without a name must send a random number")
	}
	return nil
}

// NodeByName returns the node that has last registered with a role and a name, or 0.
func NodeByName(v state.View, role metasrvpb.NodeRole, name string) (metasrv.NodeID, error) {
	if name == "" {
		return 0, nil
	}
	var latest *storagepb.NodeRecord
	for key, value := range v.Ascend(NodePrefix, NodeKeyRangeEnd) {
		if !bytes.Contains(value, []byte(name)) { // much faster than decoding
			continue
		}
		record, err := DecodeNode(key, value)
		if err != nil {
			return 0, err
		}
		if RoleOf(record) == role && record.GetInfo().GetLabels()[metasrv.NodeNameLabel] == name && record.Incarnation > latest.GetIncarnation() {
			latest = record
		}
	}
	return metasrv.NodeID(latest.GetPeer().GetId()), nil
}

// reserveNodeID returns the id that is reserved for cmd, or reserves a new one.
func reserveNodeID(tx state.Tx, cmd *storagepb.AssignNodeId) (metasrv.NodeID, error) {
	now, valid := uint64(tx.Now()), 0
	var expired []string
	for key, value := range tx.Ascend(reservedNodePrefix, reservedNodeKeyRangeEnd) {
		r := &storagepb.NodeIdReservation{}
		if err := state.Decode(value, r); err != nil {
			return 0, fmt.Errorf("%s: %w", key, err)
		}
		isRetry := r.GetRequest().GetNonce() == cmd.Nonce
		switch {
		case now >= r.AssignedAtMs+reservationMs:
			expired = append(expired, key)
		case r.GetRequest().GetRole() != cmd.Role, r.GetRequest().GetName() != cmd.Name, cmd.Name == "" && !isRetry:
			valid++
		case !isRetry && cmd.Role == metasrvpb.NodeRole_NODE_ROLE_DATANODE && now < r.AssignedAtMs+exclusiveMs:
			return 0, metasrv.ErrNodeIDTaken.With("another process has just got id %d for the name %q. Give each process a name of its own", r.NodeId, cmd.Name)
		default:
			return metasrv.NodeID(r.NodeId), nil
		}
	}
	if valid >= maxReservations {
		return 0, metasrv.ErrTooManyNodes.With("%d nodes got an id in the last %d minutes, and have not registered", valid, reservationMs/60_000)
	}
	for _, key := range expired {
		tx.Delete(key)
	}
	id := nextFreeNodeID(tx)
	tx.Put(reservedNodeKey(id), state.Encode(&storagepb.NodeIdReservation{NodeId: uint64(id), Request: cmd, AssignedAtMs: now}))
	return id, nil
}

func nextFreeNodeID(tx state.Tx) metasrv.NodeID {
	// A restore by an earlier release has not advanced the sequence.
	state.AdvanceSequencePast(tx, nodeIDKey, metasrv.FirstAssignedNodeID, assignedIDRate.MinAfterRestore(tx))
	for {
		if id := metasrv.NodeID(state.NextSequence(tx, nodeIDKey, metasrv.FirstAssignedNodeID)); EncodedNode(tx, id) == nil && !Removed(tx, id) {
			return id
		}
	}
}
