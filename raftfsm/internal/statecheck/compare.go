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
	// outvotedReason describes the mismatch if a majority of the voters agrees on a hash other than
	// this member's. Otherwise it is empty.
	outvotedReason string
	// divergence is not nil if members differ and no majority of the voters agrees on one state.
	divergence *divergence
	// matchedIndex is the highest log index at which this member's hash matched another member's,
	// or 0.
	matchedIndex uint64
	// majorityIndex is the highest log index at which a majority of the voters has the same hash,
	// or 0.
	majorityIndex uint64
}

// divergence records that the members' states differ and no state has a majority.
type divergence struct {
	cause string
	// index is the highest log index at which the states differed.
	index uint64
}

// remainingDivergence combines c with the previously known divergence, and returns the divergence
// that is still unresolved, or nil. A divergence is only resolved when a majority agrees at the
// same or a later log index. So it persists while too few members respond.
func (c comparison) remainingDivergence(previous *divergence, voters int) *divergence {
	switch {
	case voters < 2:
		return nil
	case previous == nil:
		return c.divergence
	case c.divergence != nil:
		return &divergence{cause: c.divergence.cause, index: max(c.divergence.index, previous.index)}
	case c.majorityIndex >= previous.index:
		return nil
	}
	return previous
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
		t := tallyHashes(mine, self, others)
		if t.peerCount == 0 {
			continue
		}
		hash, agreed := t.majorityHash(voters)
		if agreed {
			c.majorityIndex = max(c.majorityIndex, mine.Index)
		}
		switch {
		case agreed && hash != mine.Sum && c.outvotedReason == "":
			c.outvotedReason = fmt.Sprintf("at index %d a majority of the members has another state than member %s: %s", mine.Index, self.Member, t)
		case c.majorityIndex == 0 && c.divergence == nil && len(t.votersByHash) > 1:
			c.divergence = &divergence{index: mine.Index,
				cause: fmt.Sprintf("at index %d the members have different states, and no majority agrees on one: %s", mine.Index, t)}
		case len(t.membersByHash[mine.Sum]) > 1: // another member has the same hash
			c.matchedIndex = max(c.matchedIndex, mine.Index)
		}
	}
	return c
}

// hashTally groups the members by their state hash at one log index.
type hashTally struct {
	// votersByHash maps each hash to the voters that reported it. membersByHash also includes
	// non-voters.
	votersByHash, membersByHash map[uint64][]string
	// peerCount is the number of other members that reported a hash at this log index.
	peerCount int
}

func tallyHashes(mine Hash, self Report, others []Report) hashTally {
	t := hashTally{votersByHash: map[uint64][]string{}, membersByHash: map[uint64][]string{}}
	t.add(self, mine.Sum)
	for _, o := range others {
		at := slices.IndexFunc(o.Hashes, func(h Hash) bool { return h.Index == mine.Index })
		if at < 0 || o.Build != self.Build {
			continue
		}
		t.peerCount++
		t.add(o, o.Hashes[at].Sum)
	}
	return t
}

func (t *hashTally) add(r Report, hash uint64) {
	t.membersByHash[hash] = append(t.membersByHash[hash], r.Member)
	if r.Voter {
		t.votersByHash[hash] = append(t.votersByHash[hash], r.Member)
	}
}

// majorityHash returns the hash that more than half of the voters have.
func (t *hashTally) majorityHash(voters int) (uint64, bool) {
	for hash, members := range t.votersByHash {
		if len(members) > voters/2 {
			return hash, true
		}
	}
	return 0, false
}

// String lists every hash with the members that have it.
func (t hashTally) String() string {
	var parts []string
	for _, hash := range slices.Sorted(maps.Keys(t.membersByHash)) {
		parts = append(parts, fmt.Sprintf("%016x on %s", hash, strings.Join(slices.Sorted(slices.Values(t.membersByHash[hash])), ", ")))
	}
	return strings.Join(parts, "; ")
}
