package metasrvpb

import "cmp"

// Compare returns -1 if x is an earlier incarnation than known, and 1 if it is a later one. It
// returns 0 if they are equal, or if the order is unknown. nil is the first incarnation.
//
// It compares the times first, because two restores of one backup have equal generations.
func (x *IncarnationStamp) Compare(known *IncarnationStamp) int {
	if x.GetRestoredAtMs() != 0 && x.GetRestoredAtMs() != known.GetRestoredAtMs() {
		return cmp.Compare(x.GetRestoredAtMs(), known.GetRestoredAtMs())
	}
	return cmp.Compare(x.GetGeneration(), known.GetGeneration())
}

// WithSender returns a copy of x with that sender, and without unknown fields. x may be nil.
func (x *IncarnationStamp) WithSender(sender string) *IncarnationStamp {
	return &IncarnationStamp{
		Incarnation: x.GetIncarnation(), Generation: x.GetGeneration(), RestoredAtMs: x.GetRestoredAtMs(), Rehearsal: x.GetRehearsal(), Sender: sender,
	}
}
