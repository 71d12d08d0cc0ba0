package statecheck

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
)

// Report has the state hashes of one member.
type Report struct {
	Member string
	Voter  bool
	// Build names the program. Only members that run the same program are compared.
	Build  string
	Hashes []Hash
}

// comparison is the result of comparing the hashes of all members.
type comparison struct {
	// outvoted is not empty if a majority of the voters agrees on another state than this member
	// has.
	outvoted string
	// split is not nil if members differ and no majority of the voters agrees on one state.
	split *split
	// compared is the latest index at which this member agreed with another one, or 0.
	compared uint64
	// agreed is the latest index at which a majority of the voters has the same state, or 0.
	agreed uint64
}

// split means that the states of members differ, and that no majority agrees on one.
type split struct {
	cause string
	// at is the latest index at which the states differed.
	at uint64
}

// splitAfter returns the split that remains after a comparison. was is the split before it. A split
// ends when a majority agrees at its index or at a later one. It remains if too few members
// respond, or if they share only earlier states.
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

// compare compares this member's states with the states of other members that run the same program.
// voters is the number of all voters in the cluster, including voters that didn't respond.
//
// This member is wrong if a majority has another hash at any index. That holds even if the states
// are equal again later, because this member may have given responses from the wrong state. compare
// looks for a split only after the latest index at which a majority agrees. If states have become
// equal again, nobody needs to decide between them.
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

// tally has the hashes of the state at one index.
type tally struct {
	// votersWith lists the voters by the hash that they have. membersWith does so for all members.
	votersWith, membersWith map[uint64][]string
	// others is the number of other members that have a hash for the index.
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
