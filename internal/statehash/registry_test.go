package statehash

import (
	"slices"
	"testing"
	"time"

	"github.com/metasrv/metasrv"
)

func hash(replica metasrv.ReplicaID, seq, sum uint64) Hash {
	return Hash{Replica: replica, Seq: seq, Sum: sum}
}

func (g *Registry) recordAll(hashes Hashes, now time.Time) {
	for _, h := range hashes {
		g.Record(map[metasrv.RegionID]Hash{1: h}, now)
	}
}

func TestOddReplicas(t *testing.T) {
	thirdIsOdd := Hashes{hash(1, 5, 7), hash(3, 5, 8), hash(2, 5, 7)}
	for name, test := range map[string]struct {
		first, then Hashes
		removed     metasrv.ReplicaID
		want        []metasrv.ReplicaID
	}{
		"equal":                {first: Hashes{hash(1, 5, 7), hash(2, 5, 7)}},
		"other entries":        {first: Hashes{hash(1, 5, 7), hash(2, 6, 8)}},
		"failure":              {first: Hashes{{Replica: 2, Seq: 5, Failure: new("I/O error")}, hash(1, 5, 7)}},
		"majority":             {first: thirdIsOdd, want: []metasrv.ReplicaID{3}},
		"odd one removed":      {first: thirdIsOdd, removed: 3},
		"good one removed":     {first: thirdIsOdd, removed: 1, want: []metasrv.ReplicaID{3}},
		"tie":                  {first: thirdIsOdd[:2], want: []metasrv.ReplicaID{1, 3}},
		"tie decided":          {first: thirdIsOdd[:2], removed: 1},
		"equal later":          {first: thirdIsOdd, then: Hashes{hash(3, 6, 9), hash(2, 6, 9)}},
		"odd one absent later": {first: thirdIsOdd, then: Hashes{hash(1, 6, 9), hash(2, 6, 9)}, want: []metasrv.ReplicaID{3}},
	} {
		var g Registry
		g.recordAll(slices.Concat(test.first, test.then), time.Now())
		odd, _ := g.Differences()[1].Odd(func(id metasrv.ReplicaID) bool { return id != test.removed })
		if !slices.EqualFunc(odd, test.want, func(h Hash, id metasrv.ReplicaID) bool { return h.Replica == id }) {
			t.Errorf("%s: got %v, want replicas %v", name, odd, test.want)
		}
	}
}

func TestOnlyDifferencesOutlastTheRetention(t *testing.T) {
	var g Registry
	now := time.Now()
	g.recordAll(Hashes{hash(1, 5, 7)}, now)
	g.recordAll(Hashes{hash(2, 5, 8)}, now.Add(retention))
	g.Record(nil, now.Add(2*retention))
	g.Record(nil, now.Add(3*retention))
	if len(g.Last(1)) != 0 || len(g.Differences()) != 1 {
		t.Errorf("the registry has %v and the differences %v, want only one difference", g.Last(1), g.Differences())
	}
}
