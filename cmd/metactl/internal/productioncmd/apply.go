package productioncmd

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"github.com/metasrv/metasrv/cmd/metactl/internal/change"
	"github.com/metasrv/metasrv/cmd/metactl/internal/ctl"
	"github.com/metasrv/metasrv/cmd/metactl/internal/failure"
	"github.com/metasrv/metasrv/cmd/metactl/internal/output"
	"github.com/metasrv/metasrv/cmd/metactl/internal/usage"
	"github.com/metasrv/metasrv/internal/production"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// maxPasses limits how often the plan is gone through. A table that is created during one pass
// may need the next one.
const maxPasses = 3

type applyFlags struct {
	waivers     []string
	yes, dryRun bool
}

func applyCommand(env *ctl.Env) *cobra.Command {
	var f applyFlags
	cmd := &cobra.Command{
		Use: "apply", Args: usage.NoArgs(),
		Short: "Make the changes for production that metasrv can make itself",
		Long: `Shows the changes that metasrv can make itself, asks, and makes them in a safe order. Tables get their replicas first, and the
minimum of in-sync replicas only once these are in sync. It makes no change that would stop writes, and none for a waived item.
It ends with the list of "metactl production check".

You can interrupt it, and run it again. The exit code is 0 if all changes that it has shown are made, even if items are left for you.`,
		Example: "  metactl production apply\n  metactl production apply --waive quota --yes",
		RunE: func(cmd *cobra.Command, _ []string) error {
			return withCluster(cmd.Context(), env, f.waivers, f.apply)
		},
	}
	addWaiveFlag(cmd, &f.waivers)
	cmd.Flags().BoolVarP(&f.yes, "yes", "y", false, "don't ask")
	cmd.Flags().BoolVar(&f.dryRun, "dry-run", false, "only show the changes")
	env.Wait.AddTo(cmd, "it always waits for new replicas; --wait 5m limits the time")
	return cmd
}

// outcome is what has become of a planned change.
type outcome struct {
	production.Change
	Done  bool   `json:"done"`
	Error string `json:"error,omitempty"`

	err error
}

// applyResult is the JSON output.
type applyResult struct {
	Changes []outcome `json:"changes"`
	production.Report
}

func (f *applyFlags) apply(ctx context.Context, c *cluster) (err error) {
	result := applyResult{Changes: []outcome{}}
	if result.Report, err = c.checkAtFinalVersion(ctx); err != nil {
		return err
	}
	for _, planned := range result.Plan() {
		result.Changes = append(result.Changes, outcome{Change: planned})
	}
	c.printPlan(result.Changes)
	if len(result.Changes) > 0 && !f.dryRun {
		if err := f.confirm(ctx, c.env); err != nil {
			return err
		}
		if result.Report, err = c.execute(ctx, result.Changes); err != nil {
			return err
		}
	}
	var failures []string
	for i := range result.Changes {
		if o := &result.Changes[i]; o.err != nil {
			o.Error = failure.StripGRPCBoilerplate(o.err.Error())
			failures = append(failures, o.Item+": "+o.Error)
		}
	}
	switch {
	case c.env.Format == output.FormatJSON:
		err = output.WriteJSON(c.env.Out, result)
	case !f.dryRun:
		c.env.Out.Printf("\n")
		err = printReport(c.env, result.Report, f.waivers)
	}
	if err != nil || failures == nil {
		return err
	}
	return &failure.UnhealthyError{Problems: slices.Insert(failures, 0, "some changes are not made. Correct the cause, and run the command again")}
}

// messages returns the stream for the plan and the progress, which must stay out of JSON.
func (c *cluster) messages() *output.Printer {
	if c.env.Format == output.FormatJSON {
		return c.env.Err
	}
	return c.env.Out
}

func (c *cluster) printPlan(plan []outcome) {
	if len(plan) == 0 {
		c.messages().Printf("metasrv can make no change itself now\n")
		return
	}
	c.messages().Printf("The changes, in their order:\n")
	for i, o := range plan {
		c.messages().Printf("  %d. %s\n", i+1, o.Description)
	}
}

func (f *applyFlags) confirm(ctx context.Context, env *ctl.Env) error {
	if f.yes {
		return nil
	}
	if !env.Interactive {
		return usage.Errorf("the changes are made only after a confirmation, and the input is not a terminal. To make them, add --yes")
	}
	env.Err.Printf("Type yes to make them: ")
	if err := change.Confirm(env, "yes", "nothing was changed"); err != nil {
		return err
	}
	return ctx.Err()
}

// execute makes the changes of plan, records their outcomes in it, and returns the last report.
// It checks the cluster before each change, because a change may have become unsafe.
func (c *cluster) execute(ctx context.Context, plan []outcome) (production.Report, error) {
	work := ctx
	if limit := c.env.Wait.Limit; limit > 0 {
		var cancel context.CancelFunc
		work, cancel = context.WithTimeoutCause(ctx, limit, fmt.Errorf("the time of --wait is up after %s", limit))
		defer cancel()
	}
	report, err := c.check(ctx)
	for n := 0; err == nil && n < maxPasses*len(plan); n++ {
		o := &plan[n%len(plan)]
		next := report.Next(o.Change)
		if next == nil || slices.ContainsFunc(plan, func(other outcome) bool { return other.Item == o.Item && other.err != nil }) {
			continue
		}
		o.err = c.makeChange(work, next)
		o.Done = o.err == nil
		if o.Done {
			c.messages().Printf("done: %s\n", next.Description)
		} else if work.Err() != nil {
			o.err = context.Cause(work)
		}
		report, err = c.check(ctx)
	}
	if err != nil {
		return report, err
	}
	for i := range plan {
		o := &plan[i]
		left := slices.Contains(report.Left(), o.Item)
		if o.err == nil && left && (!o.Done || report.Needs(o.Change)) {
			o.err = errors.New("the change is not safe or not complete yet, as the list shows")
		}
		o.Done = o.err == nil
	}
	return report, nil
}

func (c *cluster) makeChange(ctx context.Context, next *production.Change) (err error) {
	switch next.Action {
	case production.Configure:
		_, err = ctl.Call(ctx, c.env, c.api.Configure, next.Request)
		if err == nil && next.Request.GetMinInSyncReplicas() > 0 {
			err = c.awaitDefaultMinimum(ctx)
		}
	case production.AddReplicas:
		err = c.addReplicas(ctx)
	case production.ResetMinimums:
		err = c.resetMinimums(ctx)
	case production.RequireAuth:
		_, err = ctl.Call(ctx, c.env, metasrvpb.NewAuthClient(c.source.Cluster).RequireAuth, &metasrvpb.RequireAuthRequest{Required: new(true)})
	default:
		err = fmt.Errorf("the action %s is unknown", next.Action)
	}
	return err
}
