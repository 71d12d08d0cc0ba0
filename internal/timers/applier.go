package timers

import (
	"google.golang.org/protobuf/types/known/emptypb"

	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// MinVersion is the command version that introduced STORE_TIMERS.
const MinVersion = 5

const recordKey = "timers/nodes"

// NewApplier returns the applier of STORE_TIMERS.
func NewApplier() state.Applier {
	return state.NewApplier(state.WithRequiredVersion(state.On(storagepb.CommandKind_COMMAND_KIND_STORE_TIMERS, store).Since(MinVersion), requiredVersion))
}

// ProbationMinVersion is the cluster version from which the probations of flapping nodes are
// stored.
const ProbationMinVersion = 6

func requiredVersion(cmd *storagepb.Timers) uint32 {
	for _, timer := range cmd.GetTimers() {
		if timer.GetKind() == storagepb.TimerKind_TIMER_KIND_NODE_FLAPPING {
			return ProbationMinVersion
		}
	}
	return MinVersion
}

func store(tx state.Tx, cmd *storagepb.Timers) (*emptypb.Empty, error) {
	if len(cmd.Timers) == 0 {
		tx.Delete(recordKey)
	} else {
		tx.Put(recordKey, state.Encode(cmd))
	}
	return &emptypb.Empty{}, nil
}

// RestoreHook deletes the timers, because their conditions may have ended since the backup.
func RestoreHook(tx state.Tx) error {
	tx.Delete(recordKey)
	return nil
}
