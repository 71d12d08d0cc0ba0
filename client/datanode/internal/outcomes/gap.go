package outcomes

import (
	"slices"

	"github.com/metasrv/metasrv/client/datanode"
	datanodepb "github.com/metasrv/metasrv/proto/metasrv/datanode/v1"
)

// InGap reports whether entry seq is in the range of o, but its outcome is unknown.
func InGap(o *datanodepb.Outcomes, seq uint64) bool { return decisionOf(o, seq).GetIsGap() }

// WithGap returns o with a gap in front, so that its range begins after the given entry.
func WithGap(after uint64, o *datanodepb.Outcomes) *datanodepb.Outcomes {
	gap := &datanodepb.Decision{AfterSequence: after, LastSequence: o.GetAfterSequence(), IsGap: true}
	return &datanodepb.Outcomes{
		AfterSequence: after, LastSequence: max(o.GetAfterSequence(), o.GetLastSequence()),
		RefusedSequences: o.GetRefusedSequences(), Refusals: o.GetRefusals(), Decisions: append([]*datanodepb.Decision{gap}, o.GetDecisions()...),
	}
}

// AfterLastGap returns the part of o that follows its last gap, or o itself if it has none. Release
// 0.4.0 would take the writes in a gap for applied.
func AfterLastGap(o *datanodepb.Outcomes) *datanodepb.Outcomes {
	for i, d := range slices.Backward(o.GetDecisions()) {
		if d.GetIsGap() {
			return &datanodepb.Outcomes{
				AfterSequence: d.GetLastSequence(), LastSequence: o.GetLastSequence(), Refusals: o.GetRefusals(), Decisions: o.GetDecisions()[i+1:],
				RefusedSequences: Within(o.GetRefusedSequences(), d.GetLastSequence(), o.GetLastSequence()),
			}
		}
	}
	return o
}

// FirstInDoubt returns the first entry whose outcome is unknown in a or b, and that different
// builds have decided there. It returns 0 if there is none.
func FirstInDoubt(a, b *datanodepb.Outcomes) uint64 { return firstWhere(a, b, isInDoubt) }

func isInDoubt(a, b *datanodepb.Decision) bool {
	return (a.GetIsGap() || b.GetIsGap()) && a.GetBuild() != b.GetBuild()
}

// isOverruled reports whether a follower must replace own by what its leader says about an entry.
func isOverruled(own, leaders *datanodepb.Decision) bool {
	isFilled := own.GetIsGap() && !leaders.GetIsGap()
	isNamed := leaders.GetBuild() != "" && leaders.GetBuild() != own.GetBuild()
	return isFilled || isNamed || isInDoubt(own, leaders)
}

// firstWhere returns the first entry in the ranges of both a and b whose decisions match, or 0. The
// decisions may be nil.
func firstWhere(a, b *datanodepb.Outcomes, match func(a, b *datanodepb.Decision) bool) (first uint64) {
	after := max(a.GetAfterSequence(), b.GetAfterSequence())
	for _, d := range slices.Concat(a.GetDecisions(), b.GetDecisions()) {
		for _, bound := range []uint64{d.GetAfterSequence(), d.GetLastSequence()} { // only there can the result change
			seq := max(after, bound) + 1
			if seq <= min(a.GetLastSequence(), b.GetLastSequence()) && match(decisionOf(a, seq), decisionOf(b, seq)) {
				first = firstOf(first, seq)
			}
		}
	}
	return first
}

// SetIntent records that a build is about to decide the entries that follow the range, up to last.
// Once that is synced, AddGap can name the build after a crash.
func (h *History) SetIntent(build string, last uint64) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.intent = &datanodepb.Decision{AfterSequence: h.last.Seq, LastSequence: last, Build: build, IsGap: true}
	h.markUnsaved(h.last.Seq)
}

// ClearIntent ends an intent that was not carried out, and reports whether there was one.
func (h *History) ClearIntent() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.clearIntent()
}

func (h *History) clearIntent() bool {
	if h.intent == nil {
		return false
	}
	h.intent = nil
	h.markUnsaved(h.last.Seq)
	return true
}

// AddGap extends the range by unknown outcomes, up to the entry last.
func (h *History) AddGap(last datanode.Position) {
	h.mu.Lock()
	defer h.mu.Unlock()
	rest := &datanodepb.Decision{AfterSequence: h.intent.GetLastSequence(), LastSequence: last.Seq, IsGap: true}
	h.extend(&datanodepb.Outcomes{AfterSequence: h.last.Seq, Decisions: []*datanodepb.Decision{h.intent, rest}}, last)
}
