package load

// Present is another name for Current.
//
// Deprecated: Use Current.
func (h *History) Present() Load { return h.Current() }

// Begun is the former name of HasObservations.
//
// Deprecated: Use HasObservations.
func (h *History) Begun() bool { return h.HasObservations() }

// Ahead is the former name of ForecastPoints.
//
// Deprecated: Use ForecastPoints.
const Ahead = ForecastPoints

// Ahead is the former name of LeadTimeSeconds.
//
// Deprecated: Use LeadTimeSeconds.
func (h Horizon) Ahead() int64 { return h.LeadTimeSeconds() }
