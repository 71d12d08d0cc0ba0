package main

import (
	"os/exec"
	"strings"
	"testing"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/internal/health"
)

// A suggested command passes through a shell and the flag parser, and still has the name.
func TestSuggestedCommandsKeepNames(t *testing.T) {
	t.Parallel()
	for _, name := range []string{"my name", `it's "x"`, "`true`$HOME;*", "-dash"} {
		table := metasrv.TableName{Catalog: name, Schema: "s", Table: "t"}
		for _, p := range health.ToProtos([]health.Problem{
			health.NonVoterNotPromoted(name),
			health.MemberWithoutLeader(name, "[::1]:3002", "[::1]:3003", "m1"),
			health.CallerRefused(name, "[::1]:3002", "expired", health.MemberCertExpired),
			health.RuleLeftBehind(name, "--leaders", table, table),
			health.ExclusionLeftBehind(table, table),
			health.MinInSyncNotApplied(1, 2, table, "too few replicas"),
			health.NoSpareReplica(1, 2, table),
			health.TablesShortOfReplicas(1, []metasrv.TableName{table}, 2),
		}) {
			var line string
			for _, step := range p.Steps {
				if strings.Contains(step.Command, name[len(name)-3:]) {
					line = step.Command
				}
			}
			words, err := exec.CommandContext(t.Context(), "sh", "-c", `printf '%s\n' `+line).Output()
			if err != nil {
				t.Fatalf("%s: %v", line, err)
			}
			root := newRoot()
			cmd, args, _ := root.Find(strings.Split(strings.TrimSpace(string(words)), "\n")[1:])
			if err = cmd.ParseFlags(args); err == nil {
				err = cmd.ValidateArgs(cmd.Flags().Args())
			}
			if got := cmd.Flags().Arg(0); err != nil || got != name && got != table.String() {
				t.Errorf("%s: %s gets %q (%v), want %q", p.Kind, line, got, err, name)
			}
		}
	}
}
