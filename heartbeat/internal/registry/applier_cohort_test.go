package registry

import (
	"errors"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/memory"
	"github.com/metasrv/metasrv/raftfsm/state"
)

func TestCohortCommands(t *testing.T) {
	type step struct {
		kind    storagepb.CommandKind
		payload proto.Message
	}
	register := func(id uint64, info *metasrvpb.NodeInfo) step {
		return step{storagepb.CommandKind_COMMAND_KIND_REGISTER_NODE, &storagepb.RegisterNode{Peer: peer(id), Info: info}}
	}
	raise := func(cmd *storagepb.RaiseDataVersion) step {
		return step{storagepb.CommandKind_COMMAND_KIND_RAISE_DATA_VERSION, cmd}
	}
	hold := func(cmd *storagepb.HoldDataVersion) step {
		return step{storagepb.CommandKind_COMMAND_KIND_HOLD_DATA_VERSION, cmd}
	}
	var (
		oldNode      = register(2, &metasrvpb.NodeInfo{})
		drained      = &storagepb.SetNodeState{NodeId: 2, Drain: metasrvpb.NodeDrain_NODE_DRAIN_DRAINED}
		drain        = step{storagepb.CommandKind_COMMAND_KIND_SET_NODE_STATE, drained}
		to2          = raise(&storagepb.RaiseDataVersion{DataVersion: 2})
		to3          = raise(&storagepb.RaiseDataVersion{DataVersion: 3})
		withoutNode2 = raise(&storagepb.RaiseDataVersion{DataVersion: 2, DrainedNodeIds: []uint64{2}})
		holdCurrent  = hold(&storagepb.HoldDataVersion{})
	)
	for name, test := range map[string]struct {
		steps []step
		// err is the outcome of the last step.
		err  error
		want uint32
	}{
		"rise":                {steps: []step{to3}, want: 3},
		"fall":                {steps: []step{to3, to2}, err: metasrv.ErrInvalidArgument, want: 3},
		"old node":            {steps: []step{oldNode, to2}, err: metasrv.ErrNodeLacksAbility, want: 1},
		"drained node":        {steps: []step{oldNode, drain, withoutNode2}, want: 2},
		"node being drained":  {steps: []step{oldNode, drain, to2}, err: metasrv.ErrNodeLacksAbility, want: 1},
		"undrained node":      {steps: []step{oldNode, withoutNode2}, err: metasrv.ErrNodeLacksAbility, want: 1},
		"frontend":            {steps: []step{register(2, &metasrvpb.NodeInfo{Role: metasrvpb.NodeRole_NODE_ROLE_FRONTEND}), to2}, want: 2},
		"other program":       {steps: []step{register(2, &metasrvpb.NodeInfo{Labels: map[string]string{"program": "queue"}}), to2}, want: 2},
		"held":                {steps: []step{holdCurrent, to2}, err: metasrv.ErrInvalidArgument, want: 1},
		"up to the hold":      {steps: []step{hold(&storagepb.HoldDataVersion{DataVersion: 2}), to2}, want: 2},
		"hold of other store": {steps: []step{hold(&storagepb.HoldDataVersion{SharedStoreId: 7}), to2}, want: 2},
		"released":            {steps: []step{holdCurrent, hold(&storagepb.HoldDataVersion{Release: true}), to2}, want: 2},
		"hold too late":       {steps: []step{to3, hold(&storagepb.HoldDataVersion{DataVersion: 2})}, err: metasrv.ErrInvalidArgument, want: 3},
		"stored":              {steps: []step{oldNode, holdCurrent, raise(&storagepb.RaiseDataVersion{DataVersion: 2, IsStored: true})}, want: 2},
		"empty range": {
			steps: []step{register(2, &metasrvpb.NodeInfo{DataVersions: &metasrvpb.DataVersionRange{}})}, err: metasrv.ErrInvalidArgument, want: 1,
		},
	} {
		t.Run(name, func(t *testing.T) {
			n := memory.New(NewApplier())
			first := register(1, &metasrvpb.NodeInfo{DataVersions: &metasrvpb.DataVersionRange{Lowest: 1, Highest: 3}})
			var err error
			for _, s := range append([]step{first}, test.steps...) {
				if err != nil {
					t.Fatal(err)
				}
				_, err = n.Propose(t.Context(), state.Proposal{Kind: s.kind, Payload: s.payload})
			}
			if !errors.Is(err, test.err) {
				t.Errorf("got %v, want %v", err, test.err)
			}
			if got := DataVersion(n.View(), Cohort{}); got != test.want {
				t.Errorf("the version is %d, want %d", got, test.want)
			}
		})
	}
}
