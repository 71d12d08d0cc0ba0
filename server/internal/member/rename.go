package member

import (
	"slices"
	"strings"

	"github.com/metasrv/metasrv/internal/health"
	"github.com/metasrv/metasrv/internal/shell"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
	"github.com/metasrv/metasrv/scheduler/decision"
)

// RenameWarnings returns the texts of RenameNotices.
func RenameWarnings(v state.View, table uint64) []string {
	return health.Texts(RenameNotices(v, table))
}

// RenameNotices describes the placement rules and exclusions that a table has left behind under
// its former names. If table is 0, it does so for all tables.
func RenameNotices(v state.View, table uint64) (notices []health.Problem) {
	all, _ := decision.LeftBehindRules(v) // the scheduler loops log the error
	for _, left := range all {
		switch {
		case table != 0 && uint64(left.Table) != table:
		case left.Rule == nil:
			notices = append(notices, health.ExclusionLeftBehind(left.Former, left.Current))
		default:
			notices = append(notices, health.RuleLeftBehind(left.Rule.Name, ruleFlags(left.Rule), left.Former, left.Current))
		}
	}
	return notices
}

// ruleFlags returns the conditions of r as flags of metactl.
func ruleFlags(r *metasrvpb.PlacementRule) string {
	var flags []string
	for label, value := range r.Require {
		flags = append(flags, "--require "+shell.Quote(label+"="+value))
	}
	for label, value := range r.Forbid {
		flags = append(flags, "--forbid "+shell.Quote(label+"="+value))
	}
	if r.Leaders {
		flags = append(flags, "--leaders")
	}
	if r.Spread != "" {
		flags = append(flags, "--spread "+shell.Quote(r.Spread))
	}
	slices.Sort(flags)
	return strings.Join(flags, " ")
}
