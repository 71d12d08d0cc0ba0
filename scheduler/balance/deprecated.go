package balance

// Use is the former name of ExpectedUtilisation.
//
// Deprecated: Use ExpectedUtilisation.
type Use = ExpectedUtilisation

// Hasten is the former name of ShortenInterval.
//
// Deprecated: Use ShortenInterval.
func (p *Planner) Hasten() { p.ShortenInterval() }

// Rate is the former name of BestChange.
//
// Deprecated: Use BestChange.
func (a *Assessment) Rate(now int64, r Region) (best Rating, ok bool) { return a.BestChange(now, r) }
