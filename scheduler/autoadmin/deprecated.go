package autoadmin

import "github.com/metasrv/metasrv"

// Stays is the former name of WhyNotMoved.
//
// Deprecated: Use WhyNotMoved.
func (l *Loop) Stays(id metasrv.RegionID) []string { return l.WhyNotMoved(id) }
