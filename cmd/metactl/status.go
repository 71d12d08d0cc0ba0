package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/cmd/metactl/internal/output"
	"github.com/metasrv/metasrv/internal/health"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

func (a *app) statusCommand() *cobra.Command {
	var wait time.Duration
	cmd := &cobra.Command{
		Use: "status", Args: noArgs(),
		Short: "Show the health of all members, and of the regions",
		Long: `Asks all members for their status, and begins with the health status of the cluster:

  healthy      there is nothing to do (exit code 0)
  degraded     metasrv takes writes, but something is broken or short of replicas (exit code 3)
  unavailable  no metasrv leader takes writes (exit code 4)

On a terminal, it says OUTAGE if requests for rows fail, and names the causes. The JSON has them as "outage" and "causes".
Then it names each problem, with the command that helps. Notices, such as old backups, don't change the health status.
A non-voter that is missing or not ready is a problem, too. So is an endpoint whose member waits to be added.
The exit code is 1 if no member responds.

With --wait, it asks again until the cluster is healthy or the time is up. Then it shows the last status, with its exit code.

RCU/s and WCU/s are the load of all nodes, in read and write capacity units per second. One RCU is a read of up to 4 KB, and one
WCU is a write of up to 1 KB.`,
		Example: "  metactl status --endpoints 10.0.0.1:3002,10.0.0.2:3002",
		RunE: func(cmd *cobra.Command, _ []string) error {
			if wait < 0 {
				return usagef("--wait is %v; it must not be negative", wait)
			}
			return a.runStatus(cmd.Context(), wait)
		},
	}
	cmd.Flags().DurationVar(&wait, "wait", 0, "`DURATION` longest wait for a healthy cluster, such as 30s or 5m")
	return cmd
}

// unhealthyError reports the cluster problems that "metactl status" or "metactl hash" found.
type unhealthyError struct {
	problems []string
	// code is the exit code. 0 means exitFailed.
	code int
	// shown is true if the terminal shows the problems already.
	shown bool
}

func (e *unhealthyError) Error() string { return strings.Join(e.problems, "\n         ") }

// statusPollInterval is the pause between two checks of status --wait.
const statusPollInterval = time.Second

// healthCheckResult is the result of one check of the cluster.
type healthCheckResult struct {
	healthStatus health.Status
	results      []probeResult
	// stats holds the cluster-wide totals, or nil if they could not be fetched.
	stats *metasrvpb.StatsResponse
}

// runStatus prints the cluster status. It first waits for the cluster to become healthy, for at
// most the given duration.
func (a *app) runStatus(ctx context.Context, wait time.Duration) error {
	found, err := a.awaitHealth(ctx, wait)
	if err != nil {
		return err
	}
	if err := a.showStatus(found.healthStatus, found.results, found.stats); err != nil {
		return err
	}
	shown := a.err.Terminal && a.format != output.FormatJSON
	switch found.healthStatus.State {
	case health.Healthy:
		return nil
	case health.Degraded:
		return &unhealthyError{problems: found.healthStatus.Problems, code: exitDegraded, shown: shown}
	}
	return &unhealthyError{problems: found.healthStatus.Problems, code: exitUnavailable, shown: shown}
}

// awaitHealth polls the cluster until it is healthy or the wait duration has passed, and returns
// the last result. The last poll may overrun by up to a.timeout.
func (a *app) awaitHealth(ctx context.Context, wait time.Duration) (healthCheckResult, error) {
	end, said := time.Now().Add(wait), ""
	for {
		found, err := a.checkCluster(ctx)
		if ctx.Err() != nil {
			return healthCheckResult{}, ctx.Err() // discard the interrupted check
		}
		left := time.Until(end)
		if found.healthStatus.State == health.Healthy || left <= 0 {
			return found, err
		}
		// Print a line only when the state or the problem count changes. The problem texts contain
		// durations, so they differ on every poll.
		state, first := "no member responds", ""
		un, unreachable := errors.AsType[*unreachableError](err)
		switch {
		case unreachable && len(un.results) > 0 && un.results[0].failureKind() == failureRejected:
			state, first = "a member refuses this caller", ": "+un.results[0].describe()
		case err == nil:
			state = fmt.Sprintf("%s, %s", found.healthStatus.State, output.Plural(uint64(len(found.healthStatus.Problems)), "problem"))
			if problems, _ := health.SplitNotices(found.healthStatus.Details); len(problems) > 0 {
				p := problems[0].ToProto()
				first = ": " + p.Text
				if a.err.Terminal && p.Description != "" {
					first = ": " + p.Description
				}
			}
		}
		if state != said {
			a.screen(a.err).Paragraph("waiting: ", state+first)
			said = state
		}
		select {
		case <-ctx.Done():
			return healthCheckResult{}, ctx.Err()
		case <-time.After(min(left, statusPollInterval)):
		}
	}
}

// checkCluster probes all members once, and computes the health status. It returns an error if no
// member responds.
func (a *app) checkCluster(ctx context.Context) (healthCheckResult, error) {
	ctx, cancel := context.WithTimeout(ctx, a.timeout)
	defer cancel()
	if err := dialAny(ctx, a.endpoints); err != nil {
		return healthCheckResult{}, err
	}
	// Use only half the timeout for probing, so that a hung member leaves time for the Stats call
	// below.
	probe, cancelProbe := context.WithTimeout(ctx, a.timeout/2)
	defer cancelProbe()
	found := a.probeCluster(probe)
	results, members := found.results, found.members
	if !slices.ContainsFunc(results, probeResult.finishedInTime) {
		// All probes timed out. The members may just be slow, so report a timeout rather than an
		// outage.
		return healthCheckResult{}, fmt.Errorf("no member responded: %w", context.DeadlineExceeded)
	}
	if allFailed(results) {
		// No member was reached, so the health is unknown: return an error rather than a status.
		return healthCheckResult{}, &unreachableError{results}
	}

	cluster := buildHealthInput(results, members)
	cluster.Now = time.Now()
	cluster.ProbeProblems = append(found.problems, cluster.ProbeProblems...)
	if cluster.Leader != nil && len(members) == 0 {
		cluster.ProbeProblems = append(cluster.ProbeProblems, health.MemberListUnavailable())
	}
	if cluster.Leader.GetLeaderReady() {
		err := a.withClientTimeout(ctx, func(ctx context.Context, c *client.Client) (err error) {
			// Ignore --stale here, because only the metasrv leader tracks datanode liveness.
			cluster.Stats, err = c.Cluster().Stats(ctx, &metasrvpb.StatsRequest{})
			return err
		})
		if err != nil {
			cluster.ProbeProblems = append(cluster.ProbeProblems, health.StatsUnavailable(err))
		}
	}
	return healthCheckResult{health.Evaluate(cluster), results, cluster.Stats}, nil
}

// allFailed reports whether every endpoint returned an error before the timeout.
func allFailed(results []probeResult) bool {
	return !slices.ContainsFunc(results, func(a probeResult) bool { return a.err == nil || !a.finishedInTime() })
}
