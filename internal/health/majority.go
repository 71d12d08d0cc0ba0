package health

import "slices"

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
