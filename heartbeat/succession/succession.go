// Package succession has the rules that say who may take over from a failed leader. They are the
// same for the replicas of a region and for the nodes of a group, so both are called replicas here.
//
// The rules are pure. The package knows neither the state nor the heartbeats.
package succession

// LeadLeases is how long an elected replica may take to begin to lead, in leases. Then another
// replica is elected.
const LeadLeases = 3

// Replica has the facts about a replica that decide an election.
type Replica struct {
	Leads, InSync, Learner bool
	Condition              Condition
}

// Result has the replicas that can replace a leader.
type Result[T any] struct {
	// Candidates has the replicas that can lead now. They have every acknowledged row, unless
	// Unclean is set. It is empty if no replica can lead.
	Candidates []T
	// Failed has the replicas that leave the in-sync set with the election. Other replicas that may
	// have all rows stay in the set, even on a dead node or an unmounted disk, because the new
	// leader may never lead. They leave the set after it leads, because it can acknowledge no
	// writes without them.
	Failed []T
	// Unclean is true if acknowledged rows may be lost.
	Unclean bool
}

// Next returns the replicas that can replace a leader that can't serve. Only replicas in the
// committed in-sync set can lead. There is one exception: if unclean is set and no replica in the
// set may come back, other replicas can lead.
func Next[T any](replicas []T, describe func(T) Replica, unclean bool) Result[T] {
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
		case r.Leads || !c.serves():
			unserving = append(unserving, replica)
		}
		waitedFor = waitedFor || c.IsWaitedFor()
	}
	if len(s.Candidates) == 0 && !waitedFor && unclean && len(outside) > 0 {
		s.Candidates, s.Unclean = outside, true
		s.Failed = append(s.Failed, unserving...) // if they stayed in sync, the new leader could not lead
	}
	return s
}
