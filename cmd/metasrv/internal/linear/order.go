package linear

import (
	"fmt"
	"math"
	"slices"
)

// AllocIDCall allocates the next id of a sequence. Ids must be unique and increasing. Gaps are
// allowed, because unrecorded clients may also allocate ids.
type AllocIDCall struct{ Sequence string }

// AllocIDResponse holds the id that an AllocIDCall allocated.
type AllocIDResponse struct{ ID uint64 }

// checkIDs reports the ids that were allocated twice or out of order.
func checkIDs(ops []Op) (problems []string) {
	sequences := map[string][]Op{}
	for _, op := range ops {
		if call, ok := op.In.(AllocIDCall); ok && op.HasResponse() {
			sequences[call.Sequence] = append(sequences[call.Sequence], op)
		}
	}
	for name, given := range sequences {
		id := func(op *Op) uint64 { return op.Out.(AllocIDResponse).ID }
		owner := map[uint64]bool{}
		for _, op := range given {
			if owner[id(&op)] {
				problems = append(problems, fmt.Sprintf("%s %d was given out twice", name, id(&op)))
			}
			owner[id(&op)] = true
		}
		problems = append(problems, checkRealTimeOrder(given, func(before, after *Op) string {
			if id(before) < id(after) {
				return ""
			}
			return fmt.Sprintf("%s %d was given out after %d", name, id(after), id(before))
		}, id)...)
	}
	return problems
}

// checkRealTimeOrder checks that ranks, such as revisions, respect real-time order. It pairs each
// operation with the highest-ranked operation that had returned before its invocation. compare
// describes the violation in a pair, or returns "".
func checkRealTimeOrder(ops []Op, compare func(before, after *Op) string, rank func(*Op) uint64) (problems []string) {
	byCall, byReturn := slices.Clone(ops), slices.Clone(ops)
	slices.SortFunc(byCall, func(a, b Op) int { return int(a.Call - b.Call) })
	slices.SortFunc(byReturn, func(a, b Op) int { return int(a.Return - b.Return) })
	var greatest *Op
	next := 0
	for i := range byCall {
		for next < len(byReturn) && byReturn[next].Return < byCall[i].Call {
			if greatest == nil || rank(&byReturn[next]) > rank(greatest) {
				greatest = &byReturn[next]
			}
			next++
		}
		if greatest == nil {
			continue
		}
		if problem := compare(greatest, &byCall[i]); problem != "" {
			problems = append(problems, problem)
		}
	}
	return problems
}

// checkRevisions returns the violations of the revision guarantees. Revisions must not decrease
// across linearizable operations, or across the reads of one member. Responses must respect
// min_revision. No two writes may share a revision.
func checkRevisions(ops []Op) (problems []string) {
	var linearizable []Op
	members := map[string][]Op{}
	changes := map[uint64]*Op{}
	for i := range ops {
		op := &ops[i]
		if !op.HasResponse() || op.Revision == 0 {
			continue
		}
		if op.Revision < op.MinRevision {
			problems = append(problems, fmt.Sprintf("revision %d was asked for, member %s answered from %d: %s", op.MinRevision, op.Member, op.Revision, describe(op)))
		}
		if !op.Stale {
			linearizable = append(linearizable, *op)
		}
		call, kv := op.In.(KVCall)
		if kv && !call.MayWrite() {
			members[op.Member] = append(members[op.Member], *op)
		}
		if !kv || !didCreateRevision(op) {
			continue
		}
		if other := changes[op.Revision]; other != nil {
			problems = append(problems, fmt.Sprintf("two changes have revision %d: %s; %s", op.Revision, describe(other), describe(op)))
		}
		changes[op.Revision] = op
	}
	revision := func(op *Op) uint64 { return op.Revision }
	problems = append(problems, checkRealTimeOrder(linearizable, func(before, after *Op) string {
		if before.Revision < after.Revision || before.Revision == after.Revision && !didCreateRevision(after) {
			return ""
		}
		return fmt.Sprintf("a linearizable answer is of revision %d after one of %d: %s (by %s); %s (by %s)",
			after.Revision, before.Revision, describe(before), before.Member, describe(after), after.Member)
	}, revision)...)
	for member, reads := range members {
		problems = append(problems, checkRealTimeOrder(reads, func(before, after *Op) string {
			if before.Revision <= after.Revision {
				return ""
			}
			return fmt.Sprintf("member %s went back from revision %d to %d: %s; %s", member, before.Revision, after.Revision, describe(before), describe(after))
		}, revision)...)
	}
	return problems
}

// didCreateRevision reports whether op is a KV write that definitely created a new revision.
func didCreateRevision(op *Op) bool {
	call, ok := op.In.(KVCall)
	if !ok {
		return false
	}
	response := op.Out.(KVResponse)
	return didModifyStore(&call, &response)
}

func describe(op *Op) string {
	switch in := op.In.(type) {
	case KVCall:
		return kvModel.DescribeOperation(in, op.Out)
	case TableCall:
		return describeTableOp(in, op.Out)
	}
	return fmt.Sprintf("%v → %v", op.In, op.Out)
}

// orderByRevision returns the KV operations, including stale reads, with timestamps derived from
// their revisions. Checking this history verifies that a read at revision R reflects exactly the
// writes up to R. A write with an unknown outcome is ordered after all revisions observed before
// its call.
func orderByRevision(ops []Op) []Op {
	var known []Op
	for _, op := range ops {
		if _, kv := op.In.(KVCall); kv && op.HasResponse() && op.Revision > 0 && !op.Stale {
			known = append(known, op)
		}
	}
	slices.SortFunc(known, func(a, b Op) int { return int(a.Return - b.Return) })
	reached := make([]uint64, len(known)) // the highest revision in the responses up to each index
	for i, op := range known {
		reached[i] = op.Revision
		if i > 0 {
			reached[i] = max(reached[i], reached[i-1])
		}
	}
	var out []Op
	for _, op := range ops {
		if _, kv := op.In.(KVCall); !kv {
			continue
		}
		switch {
		case !op.HasResponse():
			at, _ := slices.BinarySearchFunc(known, op.Call, func(o Op, t int64) int { return int(o.Return - t) })
			op.Call, op.Return = 0, math.MaxInt64
			if at > 0 {
				op.Call = 2*int64(reached[at-1]) + 2
			}
		case op.Revision == 0:
			continue
		case didCreateRevision(&op):
			op.Call = 2 * int64(op.Revision)
			op.Return = op.Call
		default:
			op.Call = 2*int64(op.Revision) + 1
			op.Return = op.Call
		}
		out = append(out, op)
	}
	return out
}
