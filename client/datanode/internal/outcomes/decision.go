package outcomes

import (
	datanodepb "github.com/metasrv/metasrv/proto/metasrv/datanode/v1"
)

// minDecisions is the number of decisions and gaps that Trim keeps, for followers that have stored
// entries but not applied them.
const minDecisions = 16

// DeciderOf returns the build that has decided write seq. It returns "" if o names none, which
// leaves the build that has logged the write.
func DeciderOf(o *datanodepb.Outcomes, seq uint64) string { return decisionOf(o, seq).GetBuild() }

// decisionOf returns the decision or the gap with entry seq, or nil.
func decisionOf(o *datanodepb.Outcomes, seq uint64) *datanodepb.Decision {
	for _, d := range o.GetDecisions() {
		if d.GetAfterSequence() < seq && seq <= d.GetLastSequence() {
			return d
		}
	}
	return nil
}

// appendDecisions appends the parts of more that follow entry after, up to last. It joins
// neighbours that say the same, and changes no element of more.
func appendDecisions(to, more []*datanodepb.Decision, after, last uint64) []*datanodepb.Decision {
	for _, d := range more {
		part := &datanodepb.Decision{
			AfterSequence: max(after, d.GetAfterSequence()), LastSequence: min(last, d.GetLastSequence()), Build: d.GetBuild(), IsGap: d.GetIsGap(),
		}
		if part.GetAfterSequence() >= part.GetLastSequence() {
			continue
		}
		if i := len(to) - 1; i >= 0 && continues(to[i], part) {
			to[i].LastSequence = part.GetLastSequence()
		} else {
			to = append(to, part)
		}
	}
	return to
}

func continues(first, next *datanodepb.Decision) bool {
	return first.GetLastSequence() == next.GetAfterSequence() && first.GetBuild() == next.GetBuild() && first.GetIsGap() == next.GetIsGap()
}
