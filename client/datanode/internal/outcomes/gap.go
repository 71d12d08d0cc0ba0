package outcomes

import (
	"slices"

	datanodepb "github.com/metasrv/metasrv/proto/metasrv/datanode/v1"
)

// isGap reports whether d stands for entries whose outcomes are unknown. d may be nil.
func isGap(d *datanodepb.Decision) bool { return d != nil && d.GetBuild() == "" }

// InGap reports whether entry seq is in the range of o, but its outcome is unknown.
func InGap(o *datanodepb.Outcomes, seq uint64) bool { return isGap(decisionOf(o, seq)) }

// WithGap returns o with a range that follows the earlier entry after. The added outcomes are
// unknown.
func WithGap(after uint64, o *datanodepb.Outcomes) *datanodepb.Outcomes {
	gap := &datanodepb.Decision{AfterSequence: after, LastSequence: o.GetAfterSequence()}
	return &datanodepb.Outcomes{
		AfterSequence: after, LastSequence: max(o.GetAfterSequence(), o.GetLastSequence()),
		RefusedSequences: o.GetRefusedSequences(), Refusals: o.GetRefusals(), Decisions: append([]*datanodepb.Decision{gap}, o.GetDecisions()...),
	}
}

// AfterLastGap returns the part of o that follows its last gap, or o itself if it has none. Release
// 0.4.0 would take the writes in a gap for applied.
func AfterLastGap(o *datanodepb.Outcomes) *datanodepb.Outcomes {
	for i, d := range slices.Backward(o.GetDecisions()) {
		if isGap(d) {
			return &datanodepb.Outcomes{
				AfterSequence: d.GetLastSequence(), LastSequence: o.GetLastSequence(), Refusals: o.GetRefusals(), Decisions: o.GetDecisions()[i+1:],
				RefusedSequences: Within(o.GetRefusedSequences(), d.GetLastSequence(), o.GetLastSequence()),
			}
		}
	}
	return o
}

// FirstInDoubt returns the first entry whose outcome is unknown in one of a and b, while the other
// says that another build has decided it than has logged it. The two may then differ. It returns 0
// if there is none.
func FirstInDoubt(a, b *datanodepb.Outcomes) (first uint64) {
	for _, x := range a.GetDecisions() {
		for _, y := range b.GetDecisions() {
			seq := max(x.GetAfterSequence(), y.GetAfterSequence()) + 1
			if isGap(x) != isGap(y) && seq <= min(x.GetLastSequence(), y.GetLastSequence()) {
				first = firstOf(first, seq)
			}
		}
	}
	return first
}

// firstFilled returns the first entry that is in a gap of own, and that other knows, or 0.
func firstFilled(own, other *datanodepb.Outcomes) uint64 {
	for _, gap := range own.GetDecisions() {
		seq := max(gap.GetAfterSequence(), other.GetAfterSequence()) + 1
		for InGap(other, seq) {
			seq = decisionOf(other, seq).GetLastSequence() + 1
		}
		if isGap(gap) && seq <= min(gap.GetLastSequence(), other.GetLastSequence()) {
			return seq
		}
	}
	return 0
}
