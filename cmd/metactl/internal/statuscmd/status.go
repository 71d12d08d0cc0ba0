// Package statuscmd implements "metactl status", which evaluates and shows the health of a cluster.
package statuscmd

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/cmd/metactl/internal/ctl"
	"github.com/metasrv/metasrv/cmd/metactl/internal/failure"
	"github.com/metasrv/metasrv/cmd/metactl/internal/output"
	"github.com/metasrv/metasrv/cmd/metactl/internal/probe"
	"github.com/metasrv/metasrv/cmd/metactl/internal/usage"
	"github.com/metasrv/metasrv/internal/health"
	"github.com/metasrv/metasrv/internal/plural"
	"github.com/metasrv/metasrv/internal/sleep"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// New returns the command "metactl status".
func New(env *ctl.Env) *cobra.Command {
	var wait time.Duration
	cmd := &cobra.Command{
		Use: "status", Args: usage.NoArgs(),
		Short: "Show the health of all members, and of the regions",
		Long: `Asks all members for their status, and begins with the health status of the cluster:

  healthy      there is nothing to do (exit code 0)
  degraded     metasrv takes writes, but something is broken or short of replicas (exit code 3)
  unavailable  no metasrv leader takes writes (exit code 4)

It names the causes, and each datanode that is down. On a terminal, it says OUTAGE if requests for rows fail.
The JSON has these as "causes", "downDatanodes" and "outage".
It names each problem, with the command that helps. Notices, such as old backups, don't change the health status.
A non-voter that is missing or not ready is a problem, too. So is an endpoint whose member waits to be added.
The exit code is 1 if no member responds. The JSON has the kind of each problem, and docs/problems.md has its runbook.

With --wait, it asks again until the cluster is healthy or the time is up. Then it shows the last status, with its exit code.

RCU/s and WCU/s are the load of all nodes, in read and write capacity units per second. One RCU is a read of up to 4 KB, and one
WCU is a write of up to 1 KB.`,
		Example: "  metactl status --endpoints 10.0.0.1:3002,10.0.0.2:3002",
		RunE: func(cmd *cobra.Command, _ []string) error {
			if wait < 0 {
				return usage.Errorf("--wait is %v; it must not be negative", wait)
			}
			return runStatus(cmd.Context(), env, wait)
		},
	}
	cmd.Flags().DurationVar(&wait, "wait", 0, "`DURATION` longest wait for a healthy cluster, such as 30s or 5m")
	return cmd
}

// PollInterval is the pause between two checks of status --wait.
const PollInterval = time.Second

// Result is the result of one check of the cluster.
type Result struct {
	HealthStatus health.Status
	Results      []probe.Result
	// stats holds the cluster-wide totals, or nil if they could not be fetched.
	stats *metasrvpb.StatsResponse
	// down has the datanodes that are down. Only runStatus sets it.
	down []downDatanode
}

// runStatus prints the cluster status. It first waits for the cluster to become healthy, for at
// most the given duration.
func runStatus(ctx context.Context, env *ctl.Env, wait time.Duration) error {
	found, err := awaitHealth(ctx, env, wait)
	if err != nil {
		return err
	}
	found.down = listDownDatanodes(ctx, env, found)
	if err := showStatus(env, found); err != nil {
		return err
	}
	shown := env.Err.Terminal && env.Format != output.FormatJSON
	switch found.HealthStatus.State {
	case health.Healthy:
		return nil
	case health.Degraded:
		return &failure.UnhealthyError{Problems: found.HealthStatus.Problems, Code: failure.ExitDegraded, Shown: shown}
	}
	return &failure.UnhealthyError{Problems: found.HealthStatus.Problems, Code: failure.ExitUnavailable, Shown: shown}
}

// awaitHealth polls the cluster until it is healthy or the wait duration has passed, and returns
// the last result. The last poll may overrun by up to env.Timeout.
func awaitHealth(ctx context.Context, env *ctl.Env, wait time.Duration) (Result, error) {
	end, said := time.Now().Add(wait), ""
	for {
		found, err := CheckCluster(ctx, env)
		if ctx.Err() != nil {
			return Result{}, ctx.Err() // discard the interrupted check
		}
		left := time.Until(end)
		if found.HealthStatus.State == health.Healthy || left <= 0 {
			return found, err
		}
		// Print a line only when the state or the problem count changes. The problem texts contain
		// durations, so they differ on every poll.
		state, first := "no member responds", ""
		un, unreachable := errors.AsType[*probe.UnreachableError](err)
		switch {
		case unreachable && len(un.Results) > 0 && un.Results[0].FailureKind() == probe.FailureRejected:
			state, first = "a member refuses this caller", ": "+un.Results[0].Describe()
		case err == nil:
			state = fmt.Sprintf("%s, %s", found.HealthStatus.State, plural.Count(len(found.HealthStatus.Problems), "problem"))
			if problems, _ := health.SplitNotices(found.HealthStatus.Details); len(problems) > 0 {
				p := problems[0].ToProto()
				first = ": " + p.Text
				if env.Err.Terminal && p.Description != "" {
					first = ": " + p.Description
				}
			}
		}
		if state != said {
			screen(env, env.Err).Paragraph("waiting: ", state+first)
			said = state
		}
		if !sleep.For(ctx, min(left, PollInterval)) {
			return Result{}, ctx.Err()
		}
	}
}

// CheckCluster probes all members once, and computes the health status. It returns an error if no
// member responds.
func CheckCluster(ctx context.Context, env *ctl.Env) (Result, error) {
	ctx, cancel := context.WithTimeout(ctx, env.Timeout)
	defer cancel()
	if err := probe.DialAny(ctx, env.Endpoints); err != nil {
		return Result{}, err
	}
	// Use only half the timeout for probing, so that a hung member leaves time for the calls below.
	probeCtx, cancelProbe := context.WithTimeout(ctx, env.Timeout/2)
	defer cancelProbe()
	found := env.Prober().Cluster(probeCtx)
	refreshCtx, cancelRefresh := context.WithTimeout(ctx, env.Timeout/4)
	defer cancelRefresh()
	env.Prober().Refresh(refreshCtx, &found)
	results, members := found.Results, found.Members
	if !slices.ContainsFunc(results, probe.Result.FinishedInTime) {
		// All probes timed out. The members may just be slow, so report a timeout rather than an
		// outage.
		return Result{}, fmt.Errorf("no member responded: %w", context.DeadlineExceeded)
	}
	if probe.AllFailed(results) {
		// No member was reached, so the health is unknown: return an error rather than a status.
		return Result{}, &probe.UnreachableError{Results: results}
	}

	cluster := probe.HealthInput(results, members)
	cluster.Now = time.Now()
	cluster.ProbeProblems = append(found.Problems, cluster.ProbeProblems...)
	if cluster.Leader != nil && len(members) == 0 {
		cluster.ProbeProblems = append(cluster.ProbeProblems, health.MemberListUnavailable())
	}
	if cluster.Leader.GetLeaderReady() {
		// Dial only the leader, because a silent endpoint would use up the remaining time.
		direct := *env
		direct.Endpoints = []string{probe.LeaderOf(results).Endpoint}
		err := direct.WithClientTimeout(ctx, func(ctx context.Context, c *client.Client) (err error) {
			// Ignore --stale here, because only the metasrv leader tracks datanode liveness.
			cluster.Stats, err = c.Cluster().Stats(ctx, &metasrvpb.StatsRequest{})
			return err
		})
		if err != nil {
			cluster.ProbeProblems = append(cluster.ProbeProblems, health.StatsUnavailable(err))
		} else {
			cluster.NodeNames = nodeNames(ctx, &direct)
		}
	}
	return Result{HealthStatus: health.Evaluate(cluster), Results: results, stats: cluster.Stats}, nil
}
