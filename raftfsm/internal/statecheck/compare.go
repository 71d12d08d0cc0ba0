package statecheck

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
)

// Report holds the state hashes of one member.
type Report struct {
	Member string
	Voter  bool
	// Build identifies the member's release. Only members with the same build are compared.
	Build  string
	Hashes []Hash
}

// comparison is the result of comparing the hashes of all members.
type comparison struct {
	// outvoted describes the mismatch if a majority of the voters agrees on a hash other than this
	// member's. Otherwise it is empty.
	outvoted string
	// split is not nil if members differ and no majority of the voters agrees on one state.
	split *split
	// compared is the highest log index at which this member's hash matched another member's, or 0.
	compared uint64
	// agreed is the highest log index at which a majority of the voters has the same hash, or 0.
	agreed uint64
}

// split records that the members' states differ and no state has a majority.
type split struct {
	cause string
	// at is the highest log index at which the states differed.
	at uint64
}

// splitAfter returns the divergence that remains after c, given the previous divergence. A
// divergence is only resolved when a majority agrees at the same or a later log index. So it
// persists while too few members respond.
func (c comparison) splitAfter(was *split, voters int) *split {
	switch {
	case voters < 2:
		return nil
	case was == nil:
		return c.split
	case c.split != nil:
		return &split{cause: c.split.cause, at: max(c.split.at, was.at)}
	case c.agreed >= was.at:
		return nil
	}
	return was
}

// compare compares this member's state hashes with the hashes of other members with the same build.
// voters counts all voters in the cluster, including unresponsive ones.
//
// This member is outvoted if a majority has a different hash at any index. That holds even if the
// states converge later, because it may have served wrong data meanwhile. A divergence without a
// majority is ignored if a majority agrees at a later index.
func compare(self Report, others []Report, voters int) comparison {
	var c comparison
	own := slices.SortedFunc(slices.Values(self.Hashes), func(a, b Hash) int {
		return cmp.Compare(b.Index, a.Index)
	})
	for _, mine := range own {
		t := tallyAt(mine, self, others)
		if t.others == 0 {
			continue
		}
		hash, agreed := t.majority(voters)
		if agreed {
			c.agreed = max(c.agreed, mine.Index)
		}
		switch {
		case agreed && hash != mine.Sum && c.outvoted == "":
			c.outvoted = fmt.Sprintf("at index %d a majority of the members has another state than member %s: %s", mine.Index, self.Member, t)
		case c.agreed == 0 && c.split == nil && len(t.votersWith) > 1:
			c.split = &split{at: mine.Index,
				cause: fmt.Sprintf("at index %d the members have different states, and no majority agrees on one: %s", mine.Index, t)}
		case len(t.membersWith[mine.Sum]) > 1: // another member has the same hash
			c.compared = max(c.compared, mine.Index)
		}
	}
	return c
}

// tally groups the members by their state hash at one log index.
type tally struct {
	// votersWith maps each hash to the voters that reported it. membersWith also includes
	// non-voters.
	votersWith, membersWith map[uint64][]string
	// others is the number of other members that reported a hash at this log index.
	others int
}

func tallyAt(mine Hash, self Report, others []Report) tally {
	t := tally{votersWith: map[uint64][]string{}, membersWith: map[uint64][]string{}}
	t.add(self, mine.Sum)
	for _, o := range others {
		at := slices.IndexFunc(o.Hashes, func(h Hash) bool { return h.Index == mine.Index })
		if at < 0 || o.Build != self.Build {
			continue
		}
		t.others++
		t.add(o, o.Hashes[at].Sum)
	}
	return t
}

func (t *tally) add(r Report, hash uint64) {
	t.membersWith[hash] = append(t.membersWith[hash], r.Member)
	if r.Voter {
		t.votersWith[hash] = append(t.votersWith[hash], r.Member)
	}
}

// majority returns the hash that more than half of the voters have.
func (t *tally) majority(voters int) (uint64, bool) {
	for hash, members := range t.votersWith {
		if len(members) > voters/2 {
			return hash, true
		}
	}
	return 0, false
}

// String lists every hash with the members that have it.
func (t tally) String() string {
	var parts []string
	for _, hash := range slices.Sorted(maps.Keys(t.membersWith)) {
		parts = append(parts, fmt.Sprintf("%016x on %s", hash, strings.Join(slices.Sorted(slices.Values(t.membersWith[hash])), ", ")))
	}
	return strings.Join(parts, "; ")
}
