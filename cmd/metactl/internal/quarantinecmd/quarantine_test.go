package quarantinecmd

import (
	"strings"
	"testing"

	"github.com/metasrv/metasrv/cmd/metactl/internal/output"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// --table leaves groups alone, so the advice must not end with it if a group waits.
func TestLastResortEndsTheWaiting(t *testing.T) {
	tables, groups := []*metasrvpb.RestoredTable{{}, {WouldLose: "rows"}}, []string{"group g waits"}
	for end, report := range map[string]*metasrvpb.RestoreReport{
		"77 --accept-data-loss --table ID\n": {Tables: tables},
		"77 --accept-data-loss\n":            {Tables: tables[:1], WaitingGroups: groups},
		"for all tables and groups.\n":       {Tables: tables, WaitingGroups: groups},
		"":                                   {Tables: tables[:1]},
	} {
		var shown strings.Builder
		printDataLossHint(output.NewPrinter(&shown), 77, report)
		if got := shown.String(); !strings.HasSuffix(got, end) || (got == "") != (end == "") {
			t.Errorf("the advice for %v is %q, want it to end with %q", report, got, end)
		}
	}
}
