package procedure

import (
	"encoding/binary"

	"github.com/metasrv/metasrv"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

const (
	// Since is the command version that introduced procedures.
	Since = 2
	// decisionSince is the command version that introduced procedures with a decision.
	decisionSince = 3
	// announceSince is the command version that introduced the change AnnounceAddresses.
	announceSince = 4
	// MaxRunning is the largest number of procedures that have not ended.
	MaxRunning = 1000
	// KeptEnded is the number of ended procedures that the state keeps.
	KeptEnded = 1000
	// maxEvictionScan is how many of the oldest ended procedures are checked to find one to remove.
	maxEvictionScan = 64
)

// Effects has the functions with which procedures change the state of other packages. Each change
// is a part of the procedure's command.
type Effects struct {
	// ChangeRegions executes changes of regions. Each change can succeed or fail on its own, and
	// has its own result.
	ChangeRegions func(state.Tx, *storagepb.ChangeRegions) (*storagepb.ChangeRegionsResult, error)
	// SetDrain sets whether a node is being drained or was drained. It returns the previous value.
	SetDrain func(state.Tx, metasrv.NodeID, metasrvpb.NodeDrain) (metasrvpb.NodeDrain, error)
	// RemoveNode removes a node for good.
	RemoveNode func(state.Tx, metasrv.NodeID) error
	// NodeRemoved marks the replicas of a removed node as dropped, so that no dropped table waits
	// for the node.
	NodeRemoved func(state.Tx, metasrv.NodeID) error
	// SetReplicas sets how many replicas each region of a table should have. It returns the
	// previous number.
	SetReplicas func(state.Tx, metasrv.TableID, uint32) (uint32, error)
	// BeginDecision tells a decision of the scheduler that a new procedure executes it. The
	// procedure isn't created if that returns an error. EndDecision tells the decision the outcome.
	BeginDecision, EndDecision func(state.Tx, *storagepb.ProcedureRecord) error
}

// applier executes the commands of procedures.
type applier struct{ Effects }

// NewApplier returns the applier for procedures. The result of each command is a ProcedureResult.
func NewApplier(e Effects) state.Applier {
	a := &applier{e}
	return state.NewApplier(
		state.Needing(state.On(storagepb.CommandKind_COMMAND_KIND_CREATE_PROCEDURE, a.create).Since(Since), createVersion),
		state.Needing(state.On(storagepb.CommandKind_COMMAND_KIND_STEP_PROCEDURE, a.step).Since(Since), stepVersion),
		state.On(storagepb.CommandKind_COMMAND_KIND_CANCEL_PROCEDURE, a.cancel).Since(Since),
	)
}

// createVersion returns the command version that a CreateProcedure needs because of its fields.
func createVersion(cmd *storagepb.CreateProcedure) uint32 {
	if cmd.Spec.GetDecisionId() != 0 {
		return decisionSince
	}
	return Since
}

// stepVersion returns the command version that a step needs.
func stepVersion(cmd *storagepb.StepProcedure) uint32 {
	if cmd.GetChange().GetAnnounceAddresses() != nil {
		return announceSince
	}
	return Since
}

// create starts a procedure and takes its locks. It returns ErrProcedureConflict if another
// procedure has one of the locks.
func (a *applier) create(tx state.Tx, cmd *storagepb.CreateProcedure) (*storagepb.ProcedureResult, error) {
	spec, kind := cmd.Spec, plannerOf(cmd.Spec.GetKind())
	if err := kind.validate(spec); err != nil {
		return nil, err
	}
	running := state.Peek(tx, runningCountKey, 0)
	if running >= MaxRunning {
		return nil, metasrv.ErrTooManyProcedures.With("%d procedures are running, which is the maximum. Wait until some have ended", running)
	}
	if err := checkParent(tx, spec); err != nil {
		return nil, err
	}
	record := &storagepb.ProcedureRecord{
		Spec:            spec,
		State:           metasrvpb.ProcedureState_PROCEDURE_STATE_RUNNING,
		Step:            cmd.Step,
		Version:         1,
		TargetReplicaId: cmd.TargetReplicaId,
		CreatedAtMs:     uint64(tx.Now()),
		StepSinceMs:     uint64(tx.Now()),
		StepTimeoutMs:   cmd.StepTimeoutMs,
		Total:           cmd.Total,
		StartedWallMs:   cmd.WallTimeMs,
	}
	if err := kind.onStart(a.Effects, tx, record); err != nil {
		return nil, err
	}
	record.Id = state.Next(tx, sequenceKey, firstSequence)
	if err := lock(tx, record); err != nil {
		return nil, err
	}
	if spec.DecisionId != 0 {
		if err := a.BeginDecision(tx, record); err != nil {
			return nil, err
		}
	}
	tx.Put(runningRecordKey(record.Id), state.Encode(record))
	putCount(tx, runningCountKey, running+1)
	return &storagepb.ProcedureResult{Procedure: record}, nil
}

// checkParent returns an error if a new procedure has a parent that is not running.
func checkParent(v state.View, spec *storagepb.ProcedureSpec) error {
	if spec.ParentId == 0 {
		return nil
	}
	parent, err := Get(v, spec.ParentId)
	switch {
	case err != nil:
		return asCommandError(err)
	case parent.State != metasrvpb.ProcedureState_PROCEDURE_STATE_RUNNING:
		return metasrv.ErrProcedureEnded.With("procedure %d has ended or is being rolled back, so it can't start other procedures", spec.ParentId)
	}
	return nil
}

func putCount(tx state.Tx, key string, n uint64) {
	tx.Put(key, binary.BigEndian.AppendUint64(nil, n))
}
