package decision

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"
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
	// ControlsSince is the command version that introduced pauses, excluded tables, the minimum and
	// maximum of datanodes, the mark of a demoted policy, and details of advice.
	ControlsSince = 4
	// MaxOpen is the largest number of open decisions. More are ignored.
	MaxOpen = 1000
	// MaxProposed is the number of open decisions above which new proposals are ignored. The rest
	// of MaxOpen is for decisions that need no review.
	MaxProposed = 500
	// KeptEnded is the largest number of ended decisions that the state keeps.
	KeptEnded = 10_000
	// KeptBytes is the largest size of the ended decisions that the state keeps, in bytes.
	KeptBytes = 16 << 20
	// MaxBytes is the largest size of a decision, in bytes.
	MaxBytes = 16 << 10
	// MaxTextBytes is the largest size of the name of a reviewer, a review and the reason for a
	// mode, in bytes.
	MaxTextBytes = 1 << 10
)

// NewApplier returns the applier of decisions and of the settings of the scheduler.
func NewApplier() state.Applier {
	return state.NewApplier(
		state.Needing(state.On(storagepb.CommandKind_COMMAND_KIND_RECORD_DECISIONS, record).Since(Since), recordMinVersion),
		state.On(storagepb.CommandKind_COMMAND_KIND_REVIEW_DECISION, review).Since(Since),
		state.Needing(state.On(storagepb.CommandKind_COMMAND_KIND_CONFIGURE_SCHEDULER, configure).Since(Since), configureMinVersion),
	)
}

// recordMinVersion returns the command version that a RecordDecisions needs because of its fields.
func recordMinVersion(cmd *storagepb.RecordDecisions) uint32 {
	for _, d := range cmd.GetDecisions() {
		if d.GetAwaitsAcceptance() || d.GetRetryAtMs() != 0 || d.GetDatanodes() != 0 || d.GetCause() != 0 {
			return ControlsSince
		}
	}
	return 0
}

// record creates and changes decisions. It ignores a change of a decision that has changed since
// then or is unknown, and new decisions above MaxOpen and MaxProposed. It returns
// ErrInvalidArgument if any of the decisions is invalid.
func record(tx state.Tx, cmd *storagepb.RecordDecisions) (*storagepb.RecordDecisionsResult, error) {
	for i, d := range cmd.Decisions {
		if err := validate(fmt.Sprintf("decisions[%d]", i), d); err != nil {
			return nil, err
		}
	}
	open := 0
	for range tx.Ascend(openPrefix, openStop) {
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
		if !mayReplace(before, d) || before.DecisionId == 0 && open >= openLimit(d.State) {
			result.Decisions = append(result.Decisions, &metasrvpb.Decision{})
			continue
		}
		if d.DecisionId == 0 {
			d.DecisionId = state.Next(tx, sequenceKey, firstSequence)
			if !HasEnded(d.State) {
				open++
			}
		}
		put(tx, before.State, d)
		result.Decisions = append(result.Decisions, d)
	}
	return result, nil
}

// openLimit returns how many open decisions there may be after a new one in this state.
func openLimit(s metasrvpb.DecisionState) int {
	switch {
	case HasEnded(s):
		return math.MaxInt
	case s == metasrvpb.DecisionState_DECISION_STATE_PROPOSED:
		return MaxProposed
	}
	return MaxOpen
}

// isPolicy reports whether commands of version 3 can name a policy. Apply code must not ask the
// tables of the generated code, because a later build may know more policies.
func isPolicy(p metasrvpb.SchedulerPolicy) bool {
	return p > 0 && p <= metasrvpb.SchedulerPolicy_SCHEDULER_POLICY_CAPACITY
}

// validate returns ErrInvalidArgument if a decision can't be stored.
func validate(field string, d *metasrvpb.Decision) error {
	if !isPolicy(d.GetPolicy()) {
		return metasrv.InvalidArgument(field+".policy", "is %d, which is no policy", d.GetPolicy())
	}
	if d.GetKind() <= 0 || d.GetKind() > metasrvpb.DecisionKind_DECISION_KIND_REPLACE_NODE {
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

// mayReplace reports whether a decision may replace the stored one. before is nil if the decision
// is unknown, and empty if it is new. An outcome never changes.
func mayReplace(before, d *metasrvpb.Decision) bool {
	return before != nil && before.Version == d.Version && (before.State == 0 || !HasEnded(before.State) || before.State == d.State)
}

// put stores a new or changed decision. before is the state of the stored decision, or 0.
func put(tx state.Tx, before metasrvpb.DecisionState, d *metasrvpb.Decision) {
	if before != 0 {
		remove(tx, keyOf(d.DecisionId, HasEnded(before)))
	}
	d.Version++
	value := state.Encode(d)
	if !HasEnded(d.State) {
		tx.Put(openID(d.DecisionId), value)
		return
	}
	tx.Put(endedID(d.DecisionId), value)
	addToCounter(tx, endedKey, 1)
	addToCounter(tx, bytesKey, len(value))
	trim(tx, d.DecisionId)
}

// remove removes a decision.
func remove(tx state.Tx, key string) {
	value, _ := tx.Get(key)
	tx.Delete(key)
	if strings.HasPrefix(key, endedPrefix) {
		addToCounter(tx, endedKey, -1)
		addToCounter(tx, bytesKey, -len(value))
	}
}

// trim removes the oldest ended decisions if there are too many. latest is the id of a decision
// that has just ended or changed, which stays.
func trim(tx state.Tx, latest uint64) {
	for state.Peek(tx, endedKey, 0) > KeptEnded || state.Peek(tx, bytesKey, 0) > KeptBytes {
		oldest := ""
		for key := range tx.Ascend(endedPrefix, endedStop) {
			if key != endedID(latest) {
				oldest = key
				break
			}
		}
		if oldest == "" {
			return
		}
		remove(tx, oldest)
	}
}

// addToCounter changes a counter.
func addToCounter(tx state.Tx, key string, by int) {
	n := state.Peek(tx, key, 0) + uint64(by)
	tx.Put(key, binary.BigEndian.AppendUint64(nil, n))
}
