package describe

import (
	"github.com/metasrv/metasrv/cmd/metactl/internal/output"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// Reservation returns who has reserved a stop and for how much longer, or "" if r is nil.
func Reservation(r *metasrvpb.StopReservation) string {
	if r == nil {
		return ""
	}
	return "by " + r.GetHolder() + ", " + output.Duration(output.Millis(r.GetRemainingMs())) + " left"
}
