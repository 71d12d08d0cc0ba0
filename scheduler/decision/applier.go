package decision

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

const (
	// Since is the command version that introduced decisions.
	Since = 3
	// OperatorControlsVersion is the command version that introduced operator controls: scheduler
	// pauses, excluded tables and datanode count limits. It also added PolicySetting.SetBack and
	// the Decision fields that minVersionForRecord checks.
	OperatorControlsVersion = 4
	// SplitsVersion is the command version from which splits can be approved or automatic.
	SplitsVersion = 4
	// PolicyRetryVersion is the command version that introduced PolicySetting.Retry.
	PolicyRetryVersion = 5
	// PoolsVersion is the command version from which advice says how many datanodes are needed, and
	// in which pools.
	PoolsVersion = 5
	// MaxOpen is the maximum number of unfinished decisions. New decisions beyond it are dropped.
	MaxOpen = 1000
	// MaxProposed is the number of open decisions at which new proposals are dropped. The remaining
	// slots up to MaxOpen are reserved for decisions that need no approval.
	MaxProposed = 500
	// MaxRetainedRecords is the maximum number of finished decisions that are retained.
	MaxRetainedRecords = 10_000
	// MaxRetainedBytes is the maximum total size of the retained finished decisions, in bytes.
	MaxRetainedBytes = 16 << 20
	// MaxBytes is the largest size of a decision, in bytes.
	MaxBytes = 16 << 10
	// MaxTextBytes is the size limit for free-text fields, such as reviewer names, review comments
	// and reasons.
	MaxTextBytes = 1 << 10
)

// NewApplier returns the applier for commands that change decisions or scheduler settings.
func NewApplier() state.Applier {
	return state.NewApplier(
		state.WithRequiredVersion(state.On(storagepb.CommandKind_COMMAND_KIND_RECORD_DECISIONS, recordDecisions).Since(Since), minVersionForRecord),
		state.On(storagepb.CommandKind_COMMAND_KIND_REVIEW_DECISION, reviewDecision).Since(Since),
		state.WithRequiredVersion(state.On(storagepb.CommandKind_COMMAND_KIND_CONFIGURE_SCHEDULER, configure).Since(Since), minVersionForConfigure),
	)
}

// minVersionForRecord returns the minimum command version that supports all fields set in cmd.
func minVersionForRecord(cmd *storagepb.RecordDecisions) uint32 {
	const newAbilitiesVersion = 6
	newAbilities := metasrvpb.AbilitiesOf(metasrvpb.Ability_ABILITY_ELIGIBLE_REPLICAS, metasrvpb.Ability_ABILITY_PRELOAD, metasrvpb.Ability_ABILITY_REDEFINE)
	hasNewAbility := func(p *metasrvpb.PoolNeed) bool {
		return metasrvpb.AbilitiesOf(p.GetAbilities()...)&newAbilities != 0
	}
	for _, d := range cmd.GetDecisions() {
		if slices.ContainsFunc(d.GetNeededPools(), hasNewAbility) {
			return newAbilitiesVersion
		}
	}
	for _, d := range cmd.GetDecisions() {
		if d.GetNeededNodes() != 0 || len(d.GetNeededPools()) > 0 || d.GetCause() == metasrvpb.AdviceCause_ADVICE_CAUSE_BUSY_REPLICAS {
			return PoolsVersion
		}
	}
	for _, d := range cmd.GetDecisions() {
		if d.GetAwaitsAcceptance() || d.GetRetryAtMs() != 0 || d.GetDatanodes() != 0 || d.GetCause() != 0 {
			return OperatorControlsVersion
		}
		const merge = metasrvpb.DecisionKind_DECISION_KIND_MERGE_REGIONS
		if d.GetKind() == merge || d.GetOtherRegionId() != 0 || slices.ContainsFunc(d.GetAlternatives(), func(a *metasrvpb.Alternative) bool { return a.GetKind() == merge }) {
			return SplitsVersion
		}
	}
	return 0
}

// recordDecisions creates and updates decisions. It skips updates with a stale version or an
// unknown id, and new decisions beyond MaxOpen or MaxProposed. It returns ErrInvalidArgument if any
// decision is invalid.
func recordDecisions(tx state.Tx, cmd *storagepb.RecordDecisions) (*storagepb.RecordDecisionsResult, error) {
	for i, d := range cmd.Decisions {
		if err := validate(fmt.Sprintf("decisions[%d]", i), d); err != nil {
			return nil, err
		}
	}
	open := 0
	for range tx.Ascend(openPrefix, openPrefixEnd) {
		open++
	}
	result := &storagepb.RecordDecisionsResult{}
	for _, d := range cmd.Decisions {
		before := &metasrvpb.Decision{}
		if d.DecisionId != 0 {
			var err error
			if before, err = Get(tx, d.DecisionId); err != nil && !errors.Is(err, metasrv.ErrDecisionNotFound) {
				return nil, err
			}
		}
		if !canOverwriteDecision(before, d) || before.DecisionId == 0 && open >= maxOpenDecisions(d.State) {
			result.Decisions = append(result.Decisions, &metasrvpb.Decision{})
			continue
		}
		if d.DecisionId == 0 {
			d.DecisionId = state.NextSequence(tx, sequenceKey, firstSequence)
			if !HasEnded(d.State) {
				open++
			}
		}
		putDecision(tx, before.State, d)
		result.Decisions = append(result.Decisions, d)
	}
	return result, nil
}

// maxOpenDecisions returns the limit on open decisions that applies to a new decision in state s.
func maxOpenDecisions(s metasrvpb.DecisionState) int {
	switch {
	case HasEnded(s):
		return math.MaxInt
	case s == metasrvpb.DecisionState_DECISION_STATE_PROPOSED:
		return MaxProposed
	}
	return MaxOpen
}

// isValidPolicy reports whether p is a policy known to command version 3. All members must reach
// the same result, so it doesn't consult the generated enum, which may grow in newer builds.
func isValidPolicy(p metasrvpb.SchedulerPolicy) bool {
	return p > 0 && p <= metasrvpb.SchedulerPolicy_SCHEDULER_POLICY_CAPACITY
}

// validate returns ErrInvalidArgument if a decision can't be stored.
func validate(field string, d *metasrvpb.Decision) error {
	if !isValidPolicy(d.GetPolicy()) {
		return metasrv.InvalidArgument(field+".policy", "is %d, which is no policy", d.GetPolicy())
	}
	isMerge := d.GetKind() == metasrvpb.DecisionKind_DECISION_KIND_MERGE_REGIONS && d.GetOtherRegionId() != 0
	if d.GetKind() <= 0 || d.GetKind() > metasrvpb.DecisionKind_DECISION_KIND_REPLACE_NODE && !isMerge {
		return metasrv.InvalidArgument(field+".kind", "is %d, which is no kind of decision", d.GetKind())
	}
	if d.GetState() <= 0 || d.GetState() > metasrvpb.DecisionState_DECISION_STATE_EXPIRED {
		return metasrv.InvalidArgument(field+".state", "is %d, which is no state of a decision", d.GetState())
	}
	if size := proto.Size(d); size > MaxBytes {
		return metasrv.InvalidArgument(field, "has %d bytes, but can have at most %d", size, MaxBytes)
	}
	return nil
}

// canOverwriteDecision reports whether d may overwrite the stored decision: the versions must
// match, and a terminal state must not change. before is nil if the id is unknown, and empty if d
// is new.
func canOverwriteDecision(before, d *metasrvpb.Decision) bool {
	return before != nil && before.Version == d.Version && (before.State == 0 || !HasEnded(before.State) || before.State == d.State)
}

// putDecision stores d and increments its version. before is d's previously stored state, or 0 if d
// is new.
func putDecision(tx state.Tx, before metasrvpb.DecisionState, d *metasrvpb.Decision) {
	if before != 0 {
		deleteDecision(tx, recordKey(d.DecisionId, HasEnded(before)))
	}
	d.Version++
	value := state.Encode(d)
	if !HasEnded(d.State) {
		tx.Put(openRecordKey(d.DecisionId), value)
		return
	}
	tx.Put(endedRecordKey(d.DecisionId), value)
	addToCounter(tx, endedCountKey, 1)
	addToCounter(tx, endedBytesKey, len(value))
	trimHistory(tx, d.DecisionId)
}

// deleteDecision deletes the decision under key and updates the retention counters.
func deleteDecision(tx state.Tx, key string) {
	value, _ := tx.Get(key)
	tx.Delete(key)
	if strings.HasPrefix(key, endedPrefix) {
		addToCounter(tx, endedCountKey, -1)
		addToCounter(tx, endedBytesKey, -len(value))
	}
}

// trimHistory evicts the oldest finished decisions until their count and size are within
// MaxRetainedRecords and MaxRetainedBytes. It never evicts the decision keepID.
func trimHistory(tx state.Tx, keepID uint64) {
	for state.PeekSequence(tx, endedCountKey, 0) > MaxRetainedRecords || state.PeekSequence(tx, endedBytesKey, 0) > MaxRetainedBytes {
		oldest := ""
		for key := range tx.Ascend(endedPrefix, endedPrefixEnd) {
			if key != endedRecordKey(keepID) {
				oldest = key
				break
			}
		}
		if oldest == "" {
			return
		}
		deleteDecision(tx, oldest)
	}
}

// addToCounter adds delta, which may be negative, to the counter stored under key.
func addToCounter(tx state.Tx, key string, delta int) {
	n := state.PeekSequence(tx, key, 0) + uint64(delta)
	tx.Put(key, binary.BigEndian.AppendUint64(nil, n))
}
