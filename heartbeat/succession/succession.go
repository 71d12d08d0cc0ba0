// Package succession decides which replicas may take over from a failed leader. The same rules
// apply to the nodes of a group, which this package also calls replicas.
//
// The rules are pure functions, independent of the replicated state and of heartbeats.
package succession

// PromotionTimeoutLeases is the promotion timeout, as a multiple of the lease duration. An elected
// replica that doesn't start leading within it is replaced.
const PromotionTimeoutLeases = 3

// Replica holds the properties of a replica that matter for an election.
type Replica struct {
	Leads, InSync, Learner bool
	Condition              Condition
}

// Result has the replicas that can replace a leader.
type Result[T any] struct {
	// Candidates has the replicas that can lead now. They have every acknowledged row, unless
	// Unclean is set. It is empty if no replica can lead.
	Candidates []T
	// Failed lists the replicas that the election removes from the in-sync set. It omits
	// unreachable replicas that may have all rows, so that they stay electable if the new leader
	// never starts. Those replicas would block writes, so they are removed once the new leader is
	// active.
	Failed []T
	// Unclean is true if acknowledged rows may be lost.
	Unclean bool
}

// FindSuccessors returns the candidates to replace a failed leader. Normally only in-sync replicas
// qualify. If unclean is set and no in-sync replica is expected to return, out-of-sync replicas
// qualify too.
func FindSuccessors[T any](replicas []T, describe func(T) Replica, unclean bool) Result[T] {
	var s Result[T]
	var outside, unserving []T
	waitedFor := false
	for _, replica := range replicas {
		r := describe(replica)
		c := r.Condition
		switch {
		case !r.InSync:
			if c == Reachable && !r.Learner {
				outside = append(outside, replica)
			}
			continue
		case c == Reachable && !r.Leads:
			s.Candidates = append(s.Candidates, replica)
		case c == SetBack || c == Removed:
			s.Failed = append(s.Failed, replica)
		case r.Leads || !c.mayServe():
			unserving = append(unserving, replica)
		}
		waitedFor = waitedFor || c.MayReturnSoon()
	}
	if len(s.Candidates) == 0 && !waitedFor && unclean && len(outside) > 0 {
		s.Candidates, s.Unclean = outside, true
		s.Failed = append(s.Failed, unserving...) // in the in-sync set, they would block the new leader
	}
	return s
}
