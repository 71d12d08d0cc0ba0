package load

// Present is another name for Current.
//
// Deprecated: Use Current.
func (h *History) Present() Load { return h.Current() }
