package capacity

import (
	"time"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/scheduler/decision"
)

// Report is the former name of ApplyProgressReport.
//
// Deprecated: Use ApplyProgressReport.
func Report(d *metasrvpb.Decision, r *metasrvpb.ReportDecisionRequest, now time.Time) (changed bool, err error) {
	return ApplyProgressReport(d, r, now)
}

// Times is the former name of Timing.
//
// Deprecated: Use Timing.
type Times = Timing

// TimesOf is the former name of TimingOf.
//
// Deprecated: Use TimingOf.
func TimesOf(s decision.Settings) Timing { return TimingOf(s) }
