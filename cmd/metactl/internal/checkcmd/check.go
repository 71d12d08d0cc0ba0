// Package checkcmd implements "metactl check", which runs the conformance scenarios against a
// datanode program. The scenarios link the server, so no other package of metactl may import
// internal/conformance.
package checkcmd

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/metasrv/metasrv/cmd/metactl/internal/ctl"
	"github.com/metasrv/metasrv/cmd/metactl/internal/failure"
	"github.com/metasrv/metasrv/cmd/metactl/internal/output"
	"github.com/metasrv/metasrv/cmd/metactl/internal/usage"
	"github.com/metasrv/metasrv/internal/conformance"
)

// scenarioResult is an element of the JSON output of metactl check datanode.
type scenarioResult struct {
	Scenario string           `json:"scenario"`
	Passed   bool             `json:"passed"`
	Rule     conformance.Rule `json:"rule,omitempty"`
	Message  string           `json:"message,omitempty"`
}

// checkResult is the JSON output of metactl check datanode.
type checkResult struct {
	Scenarios  []scenarioResult  `json:"scenarios"`
	NotChecked []conformance.Gap `json:"not_checked"`
}

// New returns the command "metactl check".
func New(env *ctl.Env) *cobra.Command {
	var cfg conformance.Config
	var only []string
	cmd := &cobra.Command{
		Use: "datanode -- COMMAND…", Short: "Test a datanode program, in any language, under faults",
		Long: `datanode starts its own member and three copies of COMMAND on this machine, and needs no cluster.
It names the rule of docs/datanode-protocol.md that each failure breaks, and lists what it doesn't check.

In the arguments of COMMAND, it replaces {id} by the node's id, {dir} by its data folder, and {metasrv} by the
member's address. At {addr}, the program must serve the gRPC service metasrv.datanode.v1.Datanode.

With --shared, it also serves a bucket. It replaces {store} by s3://BUCKET, and sets the AWS_* variables for it.`,
		Example: `  metactl check datanode --strict -- ./kv -id {id} -addr {addr} -dir {dir} -metasrv {metasrv} serve
  metactl check datanode --shared -- ./kv -id {id} -addr {addr} -store {store} -metasrv {metasrv} serve
  metactl check datanode --only fencing -- python3 datanode.py {id} {addr} {dir} {metasrv}`,
		Args: usage.Args(cobra.MinimumNArgs(1), "a COMMAND"),
		RunE: func(cmd *cobra.Command, args []string) error {
			cfg.Command = args
			return checkDatanode(cmd.Context(), env, cfg, only)
		},
	}
	cmd.Long += describeScenarios("Scenarios", conformance.Scenarios())
	cmd.Long += describeScenarios("With --strict, also", conformance.StrictScenarios())
	cmd.Long += describeScenarios("With --shared, instead", conformance.SharedScenarios())
	cmd.Flags().SetInterspersed(false)
	cmd.Flags().BoolVar(&cfg.Shared, "shared", false, "check a datanode on shared storage; these scenarios are always strict")
	cmd.Flags().BoolVar(&cfg.Strict, "strict", false, "also run the strict scenarios, which overwrite keys, retry writes and write large values")
	cmd.Flags().IntVar(&cfg.LogMiB, "log-mib", conformance.DefaultLogMiB,
		"`N` MiB to write in the scenario snapshot, and with --shared; more than the datanode keeps in its log")
	cmd.Flags().StringSliceVar(&only, "only", nil, "`SCENARIO,…` run only these scenarios")
	cmd.Flags().DurationVar(&cfg.Timeout, "step-timeout", 30*time.Second, "`DURATION` longest wait for the datanodes in each step")
	perf := usage.Stub(usage.Hint{Name: "perf", Equivalent: "metactl bench"}) // as in etcdctl
	return usage.Group("check", "Test a program that is built on metasrv", cmd, perf)
}

func describeScenarios(title string, scenarios []conformance.Scenario) string {
	lines := []string{"\n\n" + title + ":"}
	for _, s := range scenarios {
		lines = append(lines, fmt.Sprintf("  %-11s %s", s.Name, s.Summary))
	}
	return strings.Join(lines, "\n")
}

// availableScenarios returns the scenarios of a check. It fails if only names another one.
func availableScenarios(cfg conformance.Config, only []string) ([]conformance.Scenario, error) {
	scenarios := conformance.Scenarios()
	if cfg.Shared {
		scenarios = conformance.SharedScenarios()
	} else if cfg.Strict {
		scenarios = append(scenarios, conformance.StrictScenarios()...)
	}
	for _, name := range only {
		named := func(s conformance.Scenario) bool { return s.Name == name }
		switch {
		case slices.ContainsFunc(scenarios, named):
		case cfg.Shared:
			return nil, usage.Errorf("--only names %q, which is not a scenario of --shared", name)
		case slices.ContainsFunc(conformance.SharedScenarios(), named):
			return nil, usage.Errorf("--only names %q, which needs --shared", name)
		case slices.ContainsFunc(conformance.StrictScenarios(), named):
			return nil, usage.Errorf("--only names %q, which needs --strict", name)
		default:
			return nil, usage.Errorf("--only names %q, which is not a scenario", name)
		}
	}
	return scenarios, nil
}

func checkDatanode(ctx context.Context, env *ctl.Env, cfg conformance.Config, only []string) error {
	scenarios, err := availableScenarios(cfg, only)
	if err != nil {
		return err
	}
	if cfg.LogMiB <= 0 {
		return usage.Errorf("--log-mib is %d; it must be above zero", cfg.LogMiB)
	}
	if cfg.Timeout <= 0 {
		return usage.Errorf("--step-timeout is %v; it must be above zero", cfg.Timeout)
	}
	if err := cfg.Validate(); err != nil {
		return usage.Errorf("%v", err)
	}
	if cfg.Dir, err = os.MkdirTemp("", "metasrv-check-"); err != nil {
		return err
	}
	results, failed := []scenarioResult{}, 0
	for i, s := range scenarios {
		if len(only) > 0 && !slices.Contains(only, s.Name) {
			continue
		}
		remark, err := s.Run(ctx, cfg)
		if ctx.Err() != nil {
			return &failure.LocalError{Err: errors.Join(errors.New("the check was interrupted"), os.RemoveAll(cfg.Dir))}
		}
		results = append(results, reportScenario(env, s, remark, err))
		if err != nil {
			failed++
			if i == 0 {
				break // all others begin with the same steps
			}
		}
	}
	if env.Format == output.FormatJSON {
		err = json.NewEncoder(env.Out.Writer()).Encode(checkResult{Scenarios: results, NotChecked: cfg.Gaps()})
	} else {
		reportGaps(env, cfg.Gaps())
	}
	if failed > 0 {
		return &failure.LocalError{Err: fmt.Errorf("%d failed, %d passed, %d skipped. docs/datanode-protocol.md explains the rules. Logs and data are in %s",
			failed, len(results)-failed, len(scenarios)-len(results), cfg.Dir)}
	}
	if env.Format != output.FormatJSON {
		env.Out.Printf("%d of %d scenarios passed\n", len(results), len(results))
	}
	return errors.Join(err, os.RemoveAll(cfg.Dir))
}

func reportGaps(env *ctl.Env, gaps []conformance.Gap) {
	env.Out.Printf("not checked, by rule:\n")
	for _, gap := range gaps {
		if gap.Scenario != "" {
			gap.Message += " (needs --strict)"
		}
		env.Out.Printf("      %-11s %s\n", cmp.Or(gap.Rule, "-"), gap.Message)
	}
}

func reportScenario(env *ctl.Env, s conformance.Scenario, remark string, err error) scenarioResult {
	result, verdict := scenarioResult{Scenario: s.Name, Passed: err == nil, Message: remark}, "ok"
	if err != nil {
		result.Message, verdict = err.Error(), "FAIL"
	}
	if v, ok := errors.AsType[*conformance.Violation](err); ok {
		result.Rule = v.Rule
	}
	if env.Format != output.FormatJSON {
		env.Out.Printf("%-5s %-11s %s\n", verdict, s.Name, s.Summary)
		for line := range strings.Lines(result.Message) {
			env.Out.Printf("      %s\n", strings.TrimRight(line, "\n"))
		}
	}
	return result
}
