package moves

import (
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/heartbeat"
	"github.com/metasrv/metasrv/procedure"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// Undrain returns the command that makes node eligible for replicas again. It cancels a running
// drain, or clears the drained state.
func Undrain(v state.View, node metasrv.NodeID) (storagepb.CommandKind, proto.Message, error) {
	if _, err := heartbeat.Node(v, node); err != nil {
		return 0, nil, err
	}
	if running := procedure.OfNode(v, node); running != 0 {
		return storagepb.CommandKind_COMMAND_KIND_CANCEL_PROCEDURE, &storagepb.CancelProcedure{
			Id: running, Reason: "the node is to get replicas again", WallTimeMs: time.Now().UnixMilli(), Undrain: true,
		}, nil
	}
	return storagepb.CommandKind_COMMAND_KIND_SET_NODE_STATE, &storagepb.SetNodeState{NodeId: uint64(node)}, nil
}
