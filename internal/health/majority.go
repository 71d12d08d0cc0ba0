package health

import (
	"slices"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// BrokenLinks has, by the id of a member, the members to which it reports a link that is down or
// stalled. The report of one end is enough.
type BrokenLinks map[string][]string

// Reach returns how many of the members ids the member from reaches, itself included.
func (b BrokenLinks) Reach(from string, ids []string) (reached int) {
	for _, to := range ids {
		if !slices.Contains(b[from], to) && !slices.Contains(b[to], from) {
			reached++
		}
	}
	return reached
}

// HasMajority reports whether one of the voters ids reaches at least majority of them, and so can
// lead.
func (b BrokenLinks) HasMajority(ids []string, majority int) bool {
	return slices.ContainsFunc(ids, func(id string) bool { return b.Reach(id, ids) >= majority })
}

// survives reports whether the voters ids keep a majority, whichever of ids[first:] fail. failures
// is the number of those that fail.
func (b BrokenLinks) survives(ids []string, first, failures, majority int) bool {
	if failures == 0 {
		return b.HasMajority(ids, majority)
	}
	for i := first; i < len(ids); i++ {
		if !b.survives(slices.Concat(ids[:i], ids[i+1:]), i, failures-1, majority) {
			return false
		}
	}
	return true
}

// toleratedMemberFailures returns the number of further voter failures that the cluster tolerates
// without losing quorum, whichever voters fail.
func (c *Cluster) toleratedMemberFailures() int {
	voters := 0
	var working []string
	broken := BrokenLinks{}
	for _, m := range c.Members {
		if !m.Voter {
			continue
		}
		voters++
		if m.Status != nil && m.Status.GetNotReady() == "" && !c.isSilent(m) { // earlier releases never set NotReady
			working = append(working, m.ID)
			broken[m.ID] = m.BrokenLinks
		}
	}
	majority := voters/2 + 1
	failures := max(0, len(working)-majority)
	for failures > 0 && !broken.survives(working, 0, failures, majority) {
		failures--
	}
	return failures
}

// isSilent reports whether the metasrv leader gets no response from m. The leader may find a whole
// zone silent before it marks the member.
func (c *Cluster) isSilent(m Member) bool {
	return m.Silent || slices.ContainsFunc(c.Stats.GetSilentZones(), func(z *metasrvpb.SilentZone) bool {
		return slices.Contains(z.GetMemberIds(), m.ID) || slices.Contains(z.GetPresumedMemberIds(), m.ID)
	})
}
