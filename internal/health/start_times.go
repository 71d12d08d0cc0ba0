package health

import (
	"cmp"
	"slices"
	"sync"
	"time"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// StartTimes remembers when the problems of one source were first seen. The zero value is ready,
// and is safe for concurrent use.
type StartTimes struct {
	mu      sync.Mutex
	sinceMs map[problemKey]int64
}

// maxJitterMs is how far a start time may vary between calls, if it is computed from an age.
const maxJitterMs = 250

func sameStart(aMs, bMs int64) bool { return max(aMs-bMs, bMs-aMs) < maxJitterMs }

type problemKey struct{ kind, member, instance string }

// Update takes all current problems of the source, and returns them with start times. A new problem
// without a start time begins now. Update forgets all other problems.
func (t *StartTimes) Update(problems []Problem, now time.Time) (timed []Problem) {
	t.mu.Lock()
	defer t.mu.Unlock()
	current := map[problemKey]int64{}
	for _, p := range problems {
		key := problemKey{p.kind, p.member, p.instance}
		if known := t.sinceMs[key]; p.sinceMs == 0 || sameStart(p.sinceMs, known) {
			p.sinceMs = cmp.Or(known, now.UnixMilli())
		}
		current[key] = p.sinceMs
		timed = append(timed, p)
	}
	t.sinceMs = current
	return timed
}

// UpdateRegions is like Update for the problems of regions. It sets the times of the remedies in s.
func (t *StartTimes) UpdateRegions(s *metasrvpb.StatsResponse, now time.Time) {
	remedies := map[string]*metasrvpb.RegionRemedy{
		kindRegionsLost: s.GetLostRemedy(), kindRegionsUnwritable: s.GetUnservedRemedy(), kindRegionsShort: s.GetShortRemedy(),
		kindRegionsReadOnly: s.GetReadOnlyRemedy(),
	}
	var problems []Problem
	for kind, r := range remedies {
		if r != nil {
			problems = append(problems, Problem{kind: kind})
		}
	}
	for _, p := range t.Update(problems, now) {
		remedies[p.kind].SinceMs = p.sinceMs
	}
}

// fillStartTimes sets the missing start times. It prefers a member's time for the same problem,
// then the leader's time for another problem of the same member, and then c.Now.
func (c *Cluster) fillStartTimes(problems []Problem) {
	known := FromProtos(c.Leader.GetDetails())
	ofLeader, _ := SplitNotices(known)
	for _, m := range c.Members {
		known = append(known, FromProtos(m.Status.GetDetails())...)
	}
	for i, p := range problems {
		same := startOfFirst(known, func(k Problem) bool { return k.kind == p.kind && slices.Equal(k.subjects, p.subjects) })
		related := startOfFirst(ofLeader, func(k Problem) bool { return p.member != "" && k.member == p.member })
		if p.sinceMs == 0 || sameStart(p.sinceMs, same) {
			problems[i].sinceMs = cmp.Or(same, related, max(0, c.Now.UnixMilli()))
		}
	}
}

// startOfFirst returns the start time of the first problem that matches, or 0.
func startOfFirst(problems []Problem, matches func(Problem) bool) int64 {
	if i := slices.IndexFunc(problems, matches); i >= 0 {
		return problems[i].sinceMs
	}
	return 0
}
