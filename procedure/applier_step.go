package procedure

import (
	"github.com/metasrv/metasrv"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// applyStep atomically advances a procedure and applies its region change. It returns
// ErrProcedureChanged if the record was modified after the step was planned. It also fails if the
// region change is rejected.
func (a *applier) applyStep(tx state.Tx, cmd *storagepb.StepProcedure) (*storagepb.ProcedureResult, error) {
	r, err := getUnfinishedProcedure(tx, cmd.Id)
	if err != nil {
		return nil, err
	}
	if r.Version != cmd.Version {
		return nil, metasrv.ErrProcedureChanged.With("procedure %d has version %d, but the step was planned for version %d", r.Id, r.Version, cmd.Version)
	}
	if cmd.TargetReplicaId != 0 {
		r.TargetReplicaId = cmd.TargetReplicaId
	}
	if cmd.Change != nil {
		if err := a.applyRegionChange(tx, r, cmd.Change); err != nil {
			return nil, err
		}
	}
	if cmd.Repartition != nil {
		if err := a.applyRepartitionChange(tx, r, cmd.Repartition); err != nil {
			return nil, err
		}
	}
	if cmd.State != r.State || cmd.Step != r.Step {
		r.StepSinceMs, r.StepTimeoutMs = uint64(tx.Now()), cmd.StepTimeoutMs
	}
	r.State, r.Step = cmd.State, cmd.Step
	if cmd.Error != "" {
		r.Error = cmd.Error
		r.Attempts++
	}
	return a.saveRecord(tx, r, cmd.WallTimeMs)
}

// applyRegionChange executes the region change of a step.
func (a *applier) applyRegionChange(tx state.Tx, r *storagepb.ProcedureRecord, change *storagepb.RegionChange) error {
	result, err := a.ChangeRegions(tx, &storagepb.ChangeRegions{Changes: []*storagepb.RegionChange{change}})
	if err != nil {
		return err
	}
	outcome := result.Results[0]
	if refused := outcome.Refusal; refused != nil {
		return metasrv.ErrorOf(refused.Reason, refused.Message, refused.Field)
	}
	if outcome.ReplicaId != 0 {
		r.TargetReplicaId = outcome.ReplicaId
	}
	return nil
}

// saveRecord stores the updated record r. If the procedure has finished, it also releases the locks
// and calls onEnd.
func (a *applier) saveRecord(tx state.Tx, r *storagepb.ProcedureRecord, wallTime int64) (*storagepb.ProcedureResult, error) {
	r.Version++
	if !isTerminal(r.State) {
		tx.Put(runningRecordKey(r.Id), state.Encode(r))
		return &storagepb.ProcedureResult{Procedure: r}, nil
	}
	releaseLocks(tx, r)
	if err := plannerOf(r.Spec.Kind).onEnd(a.Effects, tx, r); err != nil {
		return nil, err
	}
	r.EndedWallMs = wallTime
	if r.Spec.DecisionId != 0 {
		if err := a.EndDecision(tx, r); err != nil {
			return nil, err
		}
	}
	tx.Delete(runningRecordKey(r.Id))
	tx.Put(endedRecordKey(r.Id), state.Encode(r))
	putCount(tx, runningCountKey, state.PeekSequence(tx, runningCountKey, 1)-1)
	return &storagepb.ProcedureResult{Procedure: r}, trimHistory(tx, r.Id)
}

// trimHistory counts a newly finished procedure, and evicts an old record if more than
// MaxRetainedRecords are retained. It never evicts justEndedID.
func trimHistory(tx state.Tx, justEndedID uint64) error {
	n := state.PeekSequence(tx, endedCountKey, 0) + 1
	if n > MaxRetainedRecords {
		key, err := evictionCandidate(tx, justEndedID)
		if err != nil {
			return err
		}
		tx.Delete(key)
		n--
	}
	putCount(tx, endedCountKey, n)
	return nil
}

// evictionCandidate returns the key of the finished procedure to evict. It prefers child
// procedures, because operators care more about the results of parents. It picks the first child
// among the oldest maxEvictionScan records, or else the oldest record.
func evictionCandidate(tx state.Tx, justEndedID uint64) (oldest string, err error) {
	scanned := 0
	for key, value := range tx.Ascend(EndedPrefix, endedPrefixEnd) {
		if key == endedRecordKey(justEndedID) {
			continue
		}
		if oldest == "" {
			oldest = key
		}
		r, err := decode(key, value)
		if err != nil {
			return "", err
		}
		if scanned++; r.Spec.GetParentId() != 0 {
			return key, nil
		}
		if scanned == maxEvictionScan {
			break
		}
	}
	return oldest, nil
}

// cancel starts the rollback of a procedure and its children, unless it is already rolling back. It
// returns ErrProcedureEnded if the procedure has finished or is past the point of no return.
func (a *applier) cancel(tx state.Tx, cmd *storagepb.CancelProcedure) (*storagepb.ProcedureResult, error) {
	r, err := getUnfinishedProcedure(tx, cmd.Id)
	if err != nil {
		return nil, err
	}
	clearsDrain := cmd.Undrain && r.PreviousDrain != metasrvpb.NodeDrain_NODE_DRAIN_UNSPECIFIED
	if clearsDrain {
		r.PreviousDrain = metasrvpb.NodeDrain_NODE_DRAIN_UNSPECIFIED
	}
	switch {
	case r.State == metasrvpb.ProcedureState_PROCEDURE_STATE_ROLLING_BACK && clearsDrain:
		return a.saveRecord(tx, r, cmd.WallTimeMs)
	case r.State == metasrvpb.ProcedureState_PROCEDURE_STATE_ROLLING_BACK:
		return &storagepb.ProcedureResult{Procedure: r}, nil
	case r.Step == stepRetire:
		return nil, metasrv.ErrProcedureEnded.With(
			"procedure %d (%s) can't be cancelled any more, because the new regions are in use. It ends when they all have leaders", r.Id, Describe(r.Spec))
	case !CanCancel(r):
		return nil, metasrv.ErrProcedureEnded.With(
			"procedure %d (%s) can't be cancelled any more, because the region has its new leader. It ends within seconds", r.Id, Describe(r.Spec))
	}
	var parts []*storagepb.ProcedureRecord
	for part, err := range Running(tx) {
		if err != nil {
			return nil, asCommandError(err)
		}
		if part.Spec.ParentId == r.Id && part.State == metasrvpb.ProcedureState_PROCEDURE_STATE_RUNNING && CanCancel(part) {
			parts = append(parts, part)
		}
	}
	for _, part := range parts {
		rollBack(tx, part, cmd.Reason)
	}
	rollBack(tx, r, cmd.Reason)
	return &storagepb.ProcedureResult{Procedure: r}, nil
}

// CanCancel reports whether the running procedure r can still be rolled back.
func CanCancel(r *storagepb.ProcedureRecord) bool {
	return r.Step != stepAwaitPromotion && r.Step != stepRemove && r.Step != stepRetire
}

// rollBack begins the rollback of a cancelled procedure.
func rollBack(tx state.Tx, r *storagepb.ProcedureRecord, reason string) {
	if reason == "" {
		reason = "cancelled"
	}
	r.State, r.Step = metasrvpb.ProcedureState_PROCEDURE_STATE_ROLLING_BACK, stepUndo
	r.StepSinceMs, r.StepTimeoutMs = uint64(tx.Now()), 0
	r.Cancelled, r.Error = true, reason
	r.Version++
	tx.Put(runningRecordKey(r.Id), state.Encode(r))
}

// getUnfinishedProcedure returns the procedure with the given id, or ErrProcedureEnded if it has
// finished.
func getUnfinishedProcedure(tx state.Tx, id uint64) (*storagepb.ProcedureRecord, error) {
	r, err := Get(tx, id)
	if err != nil {
		return nil, asCommandError(err)
	}
	if isTerminal(r.State) {
		return nil, metasrv.ErrProcedureEnded.With("procedure %d (%s) has ended", id, Describe(r.Spec))
	}
	return r, nil
}
