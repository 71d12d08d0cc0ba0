package statecheck

import "testing"

func TestHashRing(t *testing.T) {
	var r HashHistory
	hash := func() uint64 { return 1 }
	steps := []uint64{1, 255, 257, 258, 511, 512, 513, 1500}
	for i, to := range steps {
		from := uint64(0)
		if i > 0 {
			from = steps[i-1]
		}
		r.Record(from, to, hash)
	}
	var got []uint64
	for _, h := range r.hashes {
		got = append(got, h.Index)
	}
	if len(got) != 3 || got[0] != 257 || got[1] != 512 || got[2] != 1500 {
		t.Errorf("noted at %v, want the first index from each multiple of %d on", got, HashInterval)
	}
	for i := range uint64(3 * hashHistoryCapacity) {
		r.Record(2000+i*HashInterval, 2000+(i+1)*HashInterval, hash)
	}
	oldest := r.hashes[r.next].Index
	if want := uint64(2000 + 2*hashHistoryCapacity*HashInterval + HashInterval); len(r.hashes) != hashHistoryCapacity || oldest != want {
		t.Errorf("keeps %d from %d on, want %d from %d on", len(r.hashes), oldest, hashHistoryCapacity, want)
	}
}

func TestCompare(t *testing.T) {
	report := func(member string, hashes ...Hash) Report {
		return Report{Member: member, Voter: true, Build: "1", Hashes: hashes}
	}
	at := func(index, hash uint64) Hash { return Hash{index, hash} }
	other := report("b", at(256, 8))
	other.Build = "2"
	nonVoter := report("b", at(256, 8))
	nonVoter.Voter = false
	for _, c := range []struct {
		name         string
		self         Report
		others       []Report
		voters       int
		wrong, split bool
		compared     uint64
	}{
		{"alone", report("a", at(256, 7)), nil, 3, false, false, 0},
		{"all agree", report("a", at(256, 7), at(512, 9)), []Report{report("b", at(256, 7)), report("c", at(512, 9))}, 3, false, false, 512},
		{"no index in common", report("a", at(256, 7)), []Report{report("b", at(512, 8))}, 3, false, false, 0},
		{"against a majority", report("a", at(256, 7)), []Report{report("b", at(256, 8)), report("c", at(256, 8))}, 3, true, false, 0},
		{"with the majority", report("a", at(256, 7)), []Report{report("b", at(256, 8)), report("c", at(256, 7))}, 3, false, false, 256},
		{"one of two", report("a", at(256, 7)), []Report{report("b", at(256, 8))}, 3, false, true, 0},
		{"two of four against two", report("a", at(256, 7)), []Report{report("b", at(256, 7)), report("c", at(256, 8)), report("d", at(256, 8))}, 4, false, true, 0},
		{"two of five against one", report("a", at(256, 7)), []Report{report("b", at(256, 8)), report("c", at(256, 8))}, 5, false, true, 0},
		{"another build", report("a", at(256, 7)), []Report{other}, 3, false, false, 0},
		{"a non-voter differs", report("a", at(256, 7)), []Report{nonVoter, report("c", at(256, 7))}, 3, false, false, 256},
		{"differed, now equal", report("a", at(256, 7), at(512, 9)), []Report{report("b", at(256, 8), at(512, 9))}, 3, false, false, 512},
		{"wrong before, now equal", report("a", at(256, 7), at(512, 9)),
			[]Report{report("b", at(256, 8), at(512, 9)), report("c", at(256, 8), at(512, 9))}, 3, true, false, 512},
		{"decided later", report("a", at(256, 7), at(512, 9)),
			[]Report{report("b", at(256, 8), at(512, 5)), report("c", at(512, 9))}, 3, false, false, 512},
	} {
		got := compare(c.self, c.others, c.voters)
		if (got.outvotedReason != "") != c.wrong || (got.divergence != nil) != c.split || got.matchedIndex != c.compared {
			t.Errorf("%s: %+v, want wrong %t, split %t, compared %d", c.name, got, c.wrong, c.split, c.compared)
		}
	}
	equalButFew := compare(report("a", at(256, 7), at(512, 9)),
		[]Report{report("b", at(256, 8), at(512, 9)), report("c", at(256, 8))}, 5)
	if equalButFew.divergence == nil {
		t.Error("two of five became equal, and that they differed from others was forgotten")
	}
	self := report("a", at(256, 7))
	self.Voter = false
	if got := compare(self, []Report{report("b", at(256, 8)), report("c", at(256, 8))}, 3); got.outvotedReason == "" {
		t.Error("a non-voter with another state than all voters was not found")
	}
}

// A split remains until a majority agrees on the state at which the members differed, or on a later
// one.
func TestSplitEndsByAgreement(t *testing.T) {
	report := func(member string, hashes ...Hash) Report {
		return Report{Member: member, Voter: true, Build: "1", Hashes: hashes}
	}
	at := func(index, hash uint64) Hash { return Hash{index, hash} }
	self, previous := report("a", at(256, 7), at(300, 8)), &divergence{cause: "seen", index: 300}
	learner := report("d", at(300, 8))
	learner.Voter = false
	for _, c := range []struct {
		name   string
		others []Report
		voters int
		stands bool
	}{
		{"nobody answers", nil, 3, true},
		{"only a state from before is shared", []Report{report("b", at(256, 7), at(301, 1)), report("c", at(256, 7), at(301, 2))}, 3, true},
		{"a minority agrees", []Report{report("b", at(300, 8))}, 5, true},
		{"one without a vote agrees", []Report{learner}, 3, true},
		{"it is seen again", []Report{report("b", at(300, 9))}, 3, true},
		{"a majority agrees", []Report{report("b", at(300, 8))}, 3, false},
		{"the others are no members any more", nil, 1, false},
	} {
		if got := compare(self, c.others, c.voters).remainingDivergence(previous, c.voters); (got != nil) != c.stands {
			t.Errorf("%s: %+v, want it to stand: %t", c.name, got, c.stands)
		}
	}
	later := compare(report("a", at(400, 1)), []Report{report("b", at(400, 2))}, 3).remainingDivergence(previous, 3)
	if later == nil || later.index != 400 {
		t.Errorf("seen again at 400: %+v", later)
	}
}
