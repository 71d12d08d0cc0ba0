package decision

import (
	"cmp"
	"fmt"
	"iter"
	"slices"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/metasrv/metasrv"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// Get returns the decision with the given id, or ErrDecisionNotFound.
func Get(v state.View, id uint64) (*metasrvpb.Decision, error) {
	for _, key := range [...]string{openRecordKey(id), endedRecordKey(id)} {
		if value, ok := v.Get(key); ok {
			return decode(key, value)
		}
	}
	return nil, metasrv.ErrDecisionNotFound.With("decision %d is unknown: it never existed, or ended so long ago that it was forgotten", id)
}

// OpenDecisions yields the unfinished decisions in id order. Iteration stops after the first error.
func OpenDecisions(v state.View) iter.Seq2[*metasrvpb.Decision, error] {
	return func(yield func(*metasrvpb.Decision, error) bool) {
		for key, value := range v.Ascend(openPrefix, openPrefixEnd) {
			d, err := decode(key, value)
			if !yield(d, err) || err != nil {
				return
			}
		}
	}
}

// HasEnded reports whether s is a terminal state.
func HasEnded(s metasrvpb.DecisionState) bool {
	switch s {
	case metasrvpb.DecisionState_DECISION_STATE_PROPOSED, metasrvpb.DecisionState_DECISION_STATE_ADMITTED,
		metasrvpb.DecisionState_DECISION_STATE_RUNNING:
		return false
	}
	return true
}

// Filter selects decisions. A field left at zero matches every decision.
type Filter struct {
	Policy metasrvpb.SchedulerPolicy
	State  metasrvpb.DecisionState
	Region metasrv.RegionID
	// Node selects the decisions with this datanode as their source or target.
	Node metasrv.NodeID
}

// matches reports whether f selects the encoded decision in value.
func (f Filter) matches(value []byte) bool {
	if f == (Filter{}) {
		return true
	}
	policy, decisionState, region, node := f.Policy == 0, f.State == 0, f.Region == 0, f.Node == 0
	err := state.EachField(value, func(number protowire.Number, varint uint64, _ []byte) error {
		switch number {
		case 2:
			policy = policy || varint == uint64(f.Policy)
		case 4:
			decisionState = decisionState || varint == uint64(f.State)
		case 6:
			region = region || varint == uint64(f.Region)
		case 8, 9:
			node = node || varint == uint64(f.Node)
		}
		return nil
	})
	return err != nil || policy && decisionState && region && node // let decode report corruption
}

// idBatchSize is the number of ids that Latest reads in one batch.
const idBatchSize = 256

// Latest yields the decisions that match f, newest first. If before isn't 0, only smaller ids are
// included. Iteration stops after the first error.
func Latest(v state.View, f Filter, before uint64) iter.Seq2[*metasrvpb.Decision, error] {
	return func(yield func(*metasrvpb.Decision, error) bool) {
		end := state.PeekSequence(v, sequenceKey, firstSequence)
		if before > 0 {
			end = min(end, before)
		}
		// A View can't iterate backwards, so read batches of ids and reverse each batch. A restore
		// leaves a large gap in the ids, so double the batch size after each empty batch.
		for ids := uint64(idBatchSize); end > firstSequence; {
			from := end - min(end, ids)
			found := scanIDRange(v, f, from, end)
			ids *= 2
			if len(found) > 0 {
				ids = idBatchSize
			}
			for _, e := range found {
				d, err := decode(e.key, e.value)
				if !yield(d, err) || err != nil {
					return
				}
			}
			end = from
		}
	}
}

// storedDecision is an encoded decision with its state key.
type storedDecision struct {
	key   string
	value []byte
}

// id returns the decision id from the key, as 16 hex digits that sort in numeric order.
func (s storedDecision) id() string { return s.key[len(s.key)-16:] }

// scanIDRange returns the decisions that match f and have from <= id < to, newest first.
func scanIDRange(v state.View, f Filter, from, to uint64) []storedDecision {
	var found []storedDecision
	for _, ended := range [...]bool{false, true} {
		for key, value := range v.Ascend(recordKey(from, ended), recordKey(to, ended)) {
			if f.matches(value) {
				found = append(found, storedDecision{key, value})
			}
		}
	}
	slices.SortFunc(found, func(a, b storedDecision) int { return cmp.Compare(b.id(), a.id()) })
	return found
}

// Counts holds the number of retained decisions by policy and state.
type Counts map[metasrvpb.SchedulerPolicy]map[metasrvpb.DecisionState]uint32

// Count scans all retained decisions and counts them by policy and state.
func Count(v state.View) Counts {
	counts := Counts{}
	for _, prefix := range [...][2]string{{openPrefix, openPrefixEnd}, {endedPrefix, endedPrefixEnd}} {
		for _, value := range v.Ascend(prefix[0], prefix[1]) {
			policy, _ := state.Field(value, 2)
			decisionState, _ := state.Field(value, 4)
			p := metasrvpb.SchedulerPolicy(policy)
			if counts[p] == nil {
				counts[p] = map[metasrvpb.DecisionState]uint32{}
			}
			counts[p][metasrvpb.DecisionState(decisionState)]++
		}
	}
	return counts
}

func decode(key string, value []byte) (*metasrvpb.Decision, error) {
	d := &metasrvpb.Decision{}
	if err := state.Decode(value, d); err != nil {
		return nil, fmt.Errorf("%s: %w", key, err)
	}
	return d, nil
}
