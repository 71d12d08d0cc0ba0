package procedure

import (
	"encoding/binary"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/internal/watermark"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

const (
	// Since is the command version that introduced procedures.
	Since = 2
	// epochStartsMinVersion is the command version that introduced ElectReplica.log_end.
	epochStartsMinVersion = 6
	// decisionMinVersion is the command version that introduced ProcedureSpec.DecisionId.
	decisionMinVersion = 3
	// announceAddressesMinVersion is the command version that introduced the AnnounceAddresses
	// region change.
	announceAddressesMinVersion = 4
	// repartitionMinVersion is the command version that introduced splits, merges and truncations.
	repartitionMinVersion = 4
	// MaxRunning is the maximum number of unfinished procedures.
	MaxRunning = 1000
	// MaxRetainedRecords is the number of finished procedures whose records are retained.
	MaxRetainedRecords = 1000
	// maxEvictionScan limits how many finished procedures are scanned to choose a record to evict.
	maxEvictionScan = 64
)

// Effects holds the callbacks through which procedures modify records owned by other packages. They
// run in the transaction of the procedure's command.
type Effects struct {
	// ChangeRegions applies a batch of region changes. Each change succeeds or fails independently
	// and has its own result.
	ChangeRegions func(state.Tx, *storagepb.ChangeRegions) (*storagepb.ChangeRegionsResult, error)
	// SetDrain sets a node's drain status and returns the previous status.
	SetDrain func(state.Tx, metasrv.NodeID, metasrvpb.NodeDrain) (metasrvpb.NodeDrain, error)
	// RemoveNode removes a node permanently.
	RemoveNode func(state.Tx, metasrv.NodeID) error
	// NodeRemoved marks the replicas of a removed node as dropped. Otherwise dropping a table would
	// wait forever for that node to confirm.
	NodeRemoved func(state.Tx, metasrv.NodeID) error
	// SetReplicas sets how many replicas each region of a table should have. It returns the
	// previous number.
	SetReplicas func(state.Tx, metasrv.TableID, uint32) (uint32, error)
	// Repartition applies a step of a split, a merge or a truncation to the route. It returns the
	// ids of the regions that the step has planned.
	Repartition func(state.Tx, *storagepb.Repartition, *storagepb.RepartitionChange) ([]uint64, error)
	// BeginDecision links a new procedure to the scheduler decision that it executes. If it fails,
	// the procedure isn't created. EndDecision records the procedure's outcome in the decision.
	BeginDecision, EndDecision func(state.Tx, *storagepb.ProcedureRecord) error
}

// applier executes the commands of procedures.
type applier struct{ Effects }

// NewApplier returns the applier for procedures. The result of each command is a ProcedureResult.
func NewApplier(e Effects) state.Applier {
	a := &applier{e}
	return state.NewApplier(
		state.WithRequiredVersion(state.On(storagepb.CommandKind_COMMAND_KIND_CREATE_PROCEDURE, a.create).Since(Since), minVersionForCreate),
		state.WithRequiredVersion(state.On(storagepb.CommandKind_COMMAND_KIND_STEP_PROCEDURE, a.applyStep).Since(Since), minVersionForStep),
		state.On(storagepb.CommandKind_COMMAND_KIND_CANCEL_PROCEDURE, a.cancel).Since(Since),
	)
}

// minVersionForCreate returns the minimum command version that supports all fields set in cmd.
func minVersionForCreate(cmd *storagepb.CreateProcedure) uint32 {
	if cmd.Spec.GetRepartition() != nil || cmd.Spec.GetKind() >= metasrvpb.ProcedureKind_PROCEDURE_KIND_SPLIT_REGION || cmd.Step >= stepPrepare {
		return repartitionMinVersion
	}
	if cmd.Spec.GetDecisionId() != 0 {
		return decisionMinVersion
	}
	return Since
}

// minVersionForStep returns the minimum command version that supports all fields set in cmd.
func minVersionForStep(cmd *storagepb.StepProcedure) uint32 {
	if cmd.GetChange().GetElect().GetLogEnd() != nil {
		return epochStartsMinVersion
	}
	if watermark.NeedsSharedMinVersion(cmd.GetChange()) {
		return watermark.SharedMinVersion
	}
	if watermark.NeedsMinVersion(cmd.GetChange()) {
		return watermark.MinVersion
	}
	if cmd.GetRepartition() != nil || cmd.Step >= stepPrepare {
		return repartitionMinVersion
	}
	if cmd.GetChange().GetAnnounceAddresses() != nil {
		return announceAddressesMinVersion
	}
	return Since
}

// create starts a procedure and acquires its locks. It returns ErrProcedureConflict if another
// procedure holds any of them.
func (a *applier) create(tx state.Tx, cmd *storagepb.CreateProcedure) (*storagepb.ProcedureResult, error) {
	spec, kind := cmd.Spec, plannerOf(cmd.Spec.GetKind())
	if err := kind.validate(spec); err != nil {
		return nil, err
	}
	running := state.PeekSequence(tx, runningCountKey, 0)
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
	record.Id = state.NextSequence(tx, sequenceKey, firstSequence)
	if err := acquireLocks(tx, record); err != nil {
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

// checkParent returns an error if spec references a parent procedure that is not running.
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
