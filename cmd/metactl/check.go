package main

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

	"github.com/metasrv/metasrv/cmd/metactl/internal/output"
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

// checkError is the outcome of a check. It doesn't concern the cluster of --endpoints.
type checkError struct{ error }

func (a *app) checkCommand() *cobra.Command {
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
		Args: expectArgs(cobra.MinimumNArgs(1), "a COMMAND"),
		RunE: func(cmd *cobra.Command, args []string) error {
			cfg.Command = args
			return a.checkDatanode(cmd.Context(), cfg, only)
		},
	}
	cmd.Long += describeScenarios("Scenarios", conformance.Scenarios())
	cmd.Long += describeScenarios("With --strict, also", conformance.StrictScenarios())
	cmd.Long += describeScenarios("With --shared, instead", conformance.SharedScenarios())
	cmd.Flags().SetInterspersed(false)
	cmd.Flags().BoolVar(&cfg.Shared, "shared", false, "check a datanode on shared storage; these scenarios are always strict")
	cmd.Flags().BoolVar(&cfg.Strict, "strict", false, "also run the strict scenarios, which overwrite keys, retry writes and write large values")
	cmd.Flags().IntVar(&cfg.LogMiB, "log-mib", conformance.DefaultLogMiB, "`N` MiB to write in the scenario snapshot, and with --shared; more than the datanode keeps in its log")
	cmd.Flags().StringSliceVar(&only, "only", nil, "`SCENARIO,…` run only these scenarios")
	cmd.Flags().DurationVar(&cfg.Timeout, "step-timeout", 30*time.Second, "`DURATION` longest wait for the datanodes in each step")
	perf := commandStub(commandHint{name: "perf", equivalent: "metactl bench"}) // as in etcdctl
	return commandGroup("check", "Test a program that is built on metasrv", cmd, perf)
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
			return nil, usagef("--only names %q, which is not a scenario of --shared", name)
		case slices.ContainsFunc(conformance.SharedScenarios(), named):
			return nil, usagef("--only names %q, which needs --shared", name)
		case slices.ContainsFunc(conformance.StrictScenarios(), named):
			return nil, usagef("--only names %q, which needs --strict", name)
		default:
			return nil, usagef("--only names %q, which is not a scenario", name)
		}
	}
	return scenarios, nil
}

func (a *app) checkDatanode(ctx context.Context, cfg conformance.Config, only []string) error {
	scenarios, err := availableScenarios(cfg, only)
	if err != nil {
		return err
	}
	if cfg.LogMiB <= 0 {
		return usagef("--log-mib is %d; it must be above zero", cfg.LogMiB)
	}
	if cfg.Timeout <= 0 {
		return usagef("--step-timeout is %v; it must be above zero", cfg.Timeout)
	}
	if err := cfg.Validate(); err != nil {
		return usagef("%v", err)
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
			return checkError{errors.Join(errors.New("the check was interrupted"), os.RemoveAll(cfg.Dir))}
		}
		if results = append(results, a.reportScenario(s, remark, err)); err != nil {
			if failed++; i == 0 {
				break // all others begin with the same steps
			}
		}
	}
	if a.format == output.FormatJSON {
		err = json.NewEncoder(a.out.Writer()).Encode(checkResult{Scenarios: results, NotChecked: cfg.Gaps()})
	} else {
		a.reportGaps(cfg.Gaps())
	}
	if failed > 0 {
		return checkError{fmt.Errorf("%d failed, %d passed, %d skipped. docs/datanode-protocol.md explains the rules. Logs and data are in %s",
			failed, len(results)-failed, len(scenarios)-len(results), cfg.Dir)}
	}
	if a.format != output.FormatJSON {
		a.out.Printf("%d of %d scenarios passed\n", len(results), len(results))
	}
	return errors.Join(err, os.RemoveAll(cfg.Dir))
}

func (a *app) reportGaps(gaps []conformance.Gap) {
	a.out.Printf("not checked, by rule:\n")
	for _, gap := range gaps {
		if gap.Scenario != "" {
			gap.Message += " (needs --strict)"
		}
		a.out.Printf("      %-11s %s\n", cmp.Or(gap.Rule, "-"), gap.Message)
	}
}

func (a *app) reportScenario(s conformance.Scenario, remark string, err error) scenarioResult {
	result, verdict := scenarioResult{Scenario: s.Name, Passed: err == nil, Message: remark}, "ok"
	if err != nil {
		result.Message, verdict = err.Error(), "FAIL"
	}
	if v, ok := errors.AsType[*conformance.Violation](err); ok {
		result.Rule = v.Rule
	}
	if a.format != output.FormatJSON {
		a.out.Printf("%-5s %-11s %s\n", verdict, s.Name, s.Summary)
		for line := range strings.Lines(result.Message) {
			a.out.Printf("      %s\n", strings.TrimRight(line, "\n"))
		}
	}
	return result
}
