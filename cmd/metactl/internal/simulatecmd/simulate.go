// Package simulatecmd implements "metactl simulate" and "metactl scenario", which run and record
// scenarios for the scheduler.
package simulatecmd

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"slices"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/metasrv/metasrv/cmd/metactl/internal/ctl"
	"github.com/metasrv/metasrv/cmd/metactl/internal/output"
	"github.com/metasrv/metasrv/cmd/metactl/internal/usage"
	"github.com/metasrv/metasrv/internal/plural"
	"github.com/metasrv/metasrv/scheduler/simulate"
)

// policyNames lists the policies that "metactl simulate" can compare. The first is the production
// policy.
var policyNames = []string{"balance", "count", "none"}

// runScenario simulates s under the named policy.
func runScenario(s *simulate.Scenario, policy string) *simulate.Result {
	switch policy {
	case "balance":
		return simulate.PlayProduction(s)
	case "count":
		return simulate.Play(s, simulate.BalanceByCount)
	}
	return simulate.Play(s, nil)
}

// simulateFlags has the flags of metactl simulate.
type simulateFlags struct {
	policy, decisions, plot string
}

// New returns the command "metactl simulate".
func New(env *ctl.Env) *cobra.Command {
	var s simulateFlags
	cmd := &cobra.Command{
		Use: "simulate FILE", Short: "Play a scenario of load, and show what a policy makes of it",
		Long: `simulate plays a scenario of nodes, regions and their load, and needs no cluster.

It shows how evenly the nodes were used, and what that took. Without --policy it compares the policy
"balance" with "count", which keeps the numbers of replicas even, and with "none", which moves nothing.
--decisions and --plot then show what "balance" did.`,
		Example: `  metactl simulate monday.json.gz
  metactl simulate monday.json.gz --policy balance --decisions - | head
  metactl simulate monday.json.gz --plot monday.svg`,
		Args: usage.Args(cobra.ExactArgs(1), "one FILE"),
		RunE: func(_ *cobra.Command, args []string) error { return runSimulation(env, args[0], s) },
	}
	flags := cmd.Flags()
	flags.StringVar(&s.policy, "policy", "", "`NAME` policy to play: balance, count or none")
	flags.StringVar(&s.decisions, "decisions", "", "`FILE` gets the decisions as JSON lines; with - the output has them and nothing else")
	flags.StringVar(&s.plot, "plot", "", "`FILE` gets a plot of each node's utilisation, as SVG")
	// Ignore the error, which only occurs for an undefined flag.
	_ = cmd.RegisterFlagCompletionFunc("policy", cobra.FixedCompletions(policyNames, cobra.ShellCompDirectiveNoFileComp))
	return cmd
}

func runSimulation(env *ctl.Env, file string, flags simulateFlags) error {
	policies := policyNames
	if flags.policy != "" {
		if !slices.Contains(policyNames, flags.policy) {
			return usage.Errorf("--policy is %q; it can be balance, count or none", flags.policy)
		}
		policies = []string{flags.policy}
	}
	if flags.decisions == "-" {
		policies = policies[:1]
	}
	scenario, err := readScenario(file)
	if err != nil {
		return err
	}
	results := make([]*simulate.Result, len(policies))
	for i, name := range policies {
		results[i] = runScenario(scenario, name)
	}
	for _, warning := range simulationWarnings(scenario, policies[0], results[0]) {
		env.Err.Printf("metactl: warning: %s\n", warning)
	}
	if flags.plot != "" {
		if err := writeFile(flags.plot, func(w io.Writer) error { return results[0].Plot(w, scenario) }); err != nil {
			return err
		}
	}
	if flags.decisions == "-" {
		return results[0].WriteLog(env.Out.Writer())
	}
	if flags.decisions != "" {
		if err := writeFile(flags.decisions, results[0].WriteLog); err != nil {
			return err
		}
	}
	return showSimulationStats(env, scenario.Name, policies, results)
}

// simulationWarnings returns the problems that the stats table doesn't show, such as skipped events
// and violated rules.
func simulationWarnings(s *simulate.Scenario, policy string, r *simulate.Result) (warnings []string) {
	for _, e := range s.Events {
		if e.At >= s.Duration {
			warnings = append(warnings, fmt.Sprintf("the event at %d doesn't happen, because the scenario ends at %d", e.At, s.Duration))
		}
	}
	for _, l := range s.Lifetimes {
		if l.At >= s.Duration {
			warnings = append(warnings, fmt.Sprintf("table %d isn't created at %d, because the scenario ends at %d", l.Table, l.At, s.Duration))
		}
		if seconds := r.Unplaced[l.Table]; seconds > 0 {
			warnings = append(warnings, fmt.Sprintf("for %d s, too few nodes could take table %d. The figures leave out that load", seconds, l.Table))
		}
	}
	if r.LostRegions > 0 {
		warnings = append(warnings, fmt.Sprintf("%s lost every copy. The figures leave out that load", plural.Count(r.LostRegions, "region")))
	}
	if r.SetBack != "" {
		warnings = append(warnings, r.SetBack)
	}
	for i, regions := range r.Violations {
		if regions > 0 {
			warnings = append(warnings, fmt.Sprintf("with the policy %s, the rule %q is violated by %s in the end",
				policy, s.Rules[i].Name, plural.Count(regions, "region")))
		}
	}
	return warnings
}

// readScenario parses a scenario file. Errors include the file name.
func readScenario(file string) (*simulate.Scenario, error) {
	f, err := os.Open(file)
	if err != nil {
		return nil, err
	}
	defer f.Close() //nolint:errcheck // only read
	scenario, err := simulate.Read(f)
	if err != nil {
		return nil, &fs.PathError{Op: "read the scenario", Path: file, Err: err}
	}
	return scenario, nil
}

// writeFile creates the named file, and fills it by calling write. It also reports errors from
// Close.
func writeFile(name string, write func(io.Writer) error) error {
	f, err := os.Create(name)
	if err != nil {
		return err
	}
	return errors.Join(write(f), f.Close())
}

// showSimulationStats prints the stats of one scenario under each policy.
func showSimulationStats(env *ctl.Env, scenario string, policies []string, results []*simulate.Result) error {
	if env.Format == output.FormatJSON {
		type played struct {
			Policy string `json:"policy"`
			simulate.Stats
		}
		response := struct {
			Scenario string   `json:"scenario"`
			Policies []played `json:"policies"`
		}{Scenario: scenario}
		for i, r := range results {
			response.Policies = append(response.Policies, played{policies[i], r.Figures})
		}
		return output.WriteJSON(env.Out, response)
	}
	return env.Out.PrintBuffered(func(w *output.Printer) {
		g := output.NewGrid(w, "POLICY", "CV", "WORST", "PEAK P50", "P99", "ABOVE 90 %", "OVERLOAD",
			"MOVES", "GB", "LEADS", "RETURNS", "REFUSED", "EVEN AFTER", "AFTER EVENT")
		for i, r := range results {
			g.Row(policies[i], fmt.Sprintf("%.4f", r.CV), fmt.Sprintf("%.4f", r.MaxCV),
				output.Percent(r.PeakP50), output.Percent(r.PeakP99), fmt.Sprintf("%.2f %%", r.Hot*100), fmt.Sprintf("%.0f", r.Overload),
				strconv.Itoa(r.Moves), fmt.Sprintf("%.2f", r.GB), strconv.Itoa(r.Leads), strconv.Itoa(r.Returns), strconv.Itoa(r.Refused),
				minutesText(r.Settle), minutesText(r.AfterEvent))
		}
		g.Flush()
		for i, r := range results {
			if r.LostRegions > 0 {
				w.Printf("\nWith the policy %s, %s lost every copy.\n", policies[i], plural.Count(r.LostRegions, "region"))
			}
			if r.ShortRegions > 0 {
				w.Printf("\nWith the policy %s, %s ended short of replicas.\n", policies[i], plural.Count(r.ShortRegions, "region"))
			}
		}
		for _, line := range results[0].Scaling {
			w.Printf("\n%s.\n", line)
		}
		if splits := results[0].Splits; splits > 0 {
			w.Printf("\n%s has made %s. To see why: --decisions -\n", policies[0], plural.Count(splits, "split"))
		}
	})
}

// minutesText formats n as minutes, or as "never" if n is negative.
func minutesText(n int) string {
	if n < 0 {
		return "never"
	}
	return fmt.Sprintf("%d min", n)
}
