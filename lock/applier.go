package lock

import (
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// commandVersion is the command version that introduced the commands of this package.
const commandVersion = 2

// OwnersSince is the command version that added the Owner field to holders (lock sessions).
const OwnersSince = 4

// NewApplier returns the applier for lock and election commands.
func NewApplier() state.Applier {
	return state.NewApplier(
		state.WithRequiredVersion(state.On(storagepb.CommandKind_COMMAND_KIND_OPEN_HOLDER, openHolder).Since(commandVersion), minVersionForOwnerField[*storagepb.OpenHolder]),
		state.On(storagepb.CommandKind_COMMAND_KIND_KEEP_HOLDER, keepHolderAlive).Since(commandVersion),
		state.On(storagepb.CommandKind_COMMAND_KIND_CLOSE_HOLDER, closeHolder).Since(commandVersion),
		state.WithRequiredVersion(state.On(storagepb.CommandKind_COMMAND_KIND_CLAIM, enqueueClaim).Since(commandVersion), minVersionForOwnerField[*storagepb.Claim]),
		state.On(storagepb.CommandKind_COMMAND_KIND_WITHDRAW, withdrawClaim).Since(commandVersion),
		state.On(storagepb.CommandKind_COMMAND_KIND_PROCLAIM, proclaim).Since(commandVersion),
		state.On(storagepb.CommandKind_COMMAND_KIND_EXPIRE_HOLDERS, expireHolders).Since(commandVersion),
	)
}

func minVersionForOwnerField[C interface{ GetOwner() *storagepb.Owner }](cmd C) uint32 {
	if cmd.GetOwner() != nil {
		return OwnersSince
	}
	return 0
}
