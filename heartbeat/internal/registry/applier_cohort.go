package registry

import (
	"slices"

	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/metasrv/metasrv"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// raiseDataVersion applies the RAISE_DATA_VERSION command. It returns ErrInvalidArgument if the
// version is not higher or exceeds the hold, and ErrNodeLacksAbility if a datanode lacks it.
func raiseDataVersion(tx state.Tx, cmd *storagepb.RaiseDataVersion) (*emptypb.Empty, error) {
	cohort := Cohort{Store: metasrv.StoreID(cmd.SharedStoreId), Program: cmd.Program}
	record, err := readCohort(tx, cohort)
	switch {
	case err != nil:
		return nil, err
	case cmd.DataVersion <= record.DataVersion:
		return nil, metasrv.InvalidArgument("data_version", "is %d, but %s use version %d already", cmd.DataVersion, cohort.String(), record.DataVersion)
	case cmd.IsStored:
	case record.HeldAt != 0 && cmd.DataVersion > record.HeldAt:
		return nil, metasrv.InvalidArgument("data_version", "is %d, but %s are held at version %d", cmd.DataVersion, cohort.String(), record.HeldAt)
	default:
		if err := checkCohortSupports(tx, cohort, cmd); err != nil {
			return nil, err
		}
	}
	record.DataVersion = cmd.DataVersion
	record.RestoredAtMs = state.RestoredAt(tx)
	tx.Put(cohortKey(cohort), state.Encode(record))
	return &emptypb.Empty{}, nil
}

// checkCohortSupports returns ErrNodeLacksAbility if a datanode lacks the version of cmd. The node
// may have registered, or been undrained, since cmd was planned.
func checkCohortSupports(v state.View, cohort Cohort, cmd *storagepb.RaiseDataVersion) error {
	for node, err := range EachNode(v) {
		if err != nil {
			return err
		}
		if RoleOf(node) != metasrvpb.NodeRole_NODE_ROLE_DATANODE || CohortOf(node.Info) != cohort {
			continue
		}
		id := node.GetPeer().GetId()
		isDrained := node.Drain != metasrvpb.NodeDrain_NODE_DRAIN_UNSPECIFIED && slices.Contains(cmd.DrainedNodeIds, id)
		if !isDrained && !node.GetInfo().GetDataVersions().Contains(cmd.DataVersion) {
			return metasrv.ErrNodeLacksAbility.With("datanode %d doesn't support data version %d", id, cmd.DataVersion)
		}
	}
	return nil
}

// holdDataVersion applies the HOLD_DATA_VERSION command. It returns ErrInvalidArgument if the
// cohort has passed the version.
func holdDataVersion(tx state.Tx, cmd *storagepb.HoldDataVersion) (*storagepb.HoldDataVersionResult, error) {
	if len(cmd.Program) > MaxNodeInfoBytes {
		return nil, metasrv.InvalidArgument("program", "has %d bytes, at most %d are allowed", len(cmd.Program), MaxNodeInfoBytes)
	}
	cohort := Cohort{Store: metasrv.StoreID(cmd.SharedStoreId), Program: cmd.Program}
	record, err := readCohort(tx, cohort)
	if err != nil {
		return nil, err
	}
	result := &storagepb.HoldDataVersionResult{PreviousHeldAt: record.HeldAt}
	switch {
	case cmd.Release:
	case cmd.DataVersion != 0 && cmd.DataVersion < record.DataVersion:
		return nil, metasrv.InvalidArgument("data_version", "is %d, but %s use version %d already, and a data version never falls",
			cmd.DataVersion, cohort.String(), record.DataVersion)
	default:
		result.HeldAt = max(cmd.DataVersion, record.DataVersion)
	}
	record.HeldAt = result.HeldAt
	switch {
	case result.HeldAt == result.PreviousHeldAt:
	case record.HeldAt == 0 && record.DataVersion == 1:
		tx.Delete(cohortKey(cohort))
	default:
		tx.Put(cohortKey(cohort), state.Encode(record))
	}
	return result, nil
}
