// Package stopcmd implements the "ok-to-stop" commands of metactl, which ask whether a member or a
// node may be stopped.
package stopcmd

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/cmd/metactl/internal/complete"
	"github.com/metasrv/metasrv/cmd/metactl/internal/ctl"
	"github.com/metasrv/metasrv/cmd/metactl/internal/failure"
	"github.com/metasrv/metasrv/cmd/metactl/internal/output"
	"github.com/metasrv/metasrv/cmd/metactl/internal/parse"
	"github.com/metasrv/metasrv/cmd/metactl/internal/probe"
	"github.com/metasrv/metasrv/cmd/metactl/internal/statuscmd"
	"github.com/metasrv/metasrv/cmd/metactl/internal/usage"
	"github.com/metasrv/metasrv/internal/health"
	"github.com/metasrv/metasrv/internal/plural"
	"github.com/metasrv/metasrv/internal/sleep"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// maxShownRegions is the number of regions that a refusal names, except in JSON.
const maxShownRegions = 10

const okToStopHelp = `

The exit code is 0 for yes, 3 for no, and 1 if the question couldn't be answered.

Before a yes, metasrv probes the members and nodes that must stay. A no names those that don't respond.

A plain yes holds only for the moment. With --reserve, other callers count the stop as done, so two automations can't both get a
yes for stops that conflict. The reservation ends when the process has restarted, when its time is up, or with --release.`

// stopQuestion has the arguments and flags of ok-to-stop.
type stopQuestion struct {
	nodes         []uint64
	members       []string
	wait, reserve time.Duration
	holder        string
	release       bool
}

// NewNode returns the command "metactl node ok-to-stop".
func NewNode(env *ctl.Env) *cobra.Command {
	return okToStopCommand(env, &cobra.Command{
		Short: "Ask whether nodes can stop without harm to any region", ValidArgsFunction: complete.Nodes(env),
		Long:    "Says whether all regions stay writable if these nodes stop together in an orderly way." + okToStopHelp,
		Example: "  metactl node ok-to-stop 3 4\n  metactl node ok-to-stop 3 --wait 30m --reserve 10m",
	}, func(q *stopQuestion, arg string) error {
		id, err := parse.NodeID(arg)
		q.nodes = append(q.nodes, id)
		return err
	})
}

// NewMember returns the command "metactl member ok-to-stop".
func NewMember(env *ctl.Env) *cobra.Command {
	return okToStopCommand(env, &cobra.Command{
		Short: "Ask whether members can stop without losing the majority", ValidArgsFunction: complete.Members(env),
		Long:    "Says whether a majority of the voters keeps working if these members stop together." + okToStopHelp,
		Example: "  metactl member ok-to-stop m2 --wait 5m --reserve 10m",
	}, func(q *stopQuestion, arg string) error {
		q.members = append(q.members, arg)
		return nil
	})
}

// okToStopCommand completes cmd. add adds one argument to the question.
func okToStopCommand(env *ctl.Env, cmd *cobra.Command, add func(*stopQuestion, string) error) *cobra.Command {
	q, flags := &stopQuestion{}, cmd.Flags()
	cmd.Use, cmd.Args = "ok-to-stop ID...", usage.Args(cobra.MinimumNArgs(1), "at least one id")
	flags.DurationVar(&q.wait, "wait", 0, "`DURATION` longest wait for a yes, such as 30m")
	flags.DurationVar(&q.reserve, "reserve", 0, "`DURATION` after a yes, reserve the stop for at most this long")
	flags.StringVar(&q.holder, "holder", "", "`NAME` owner of the reservation, who can renew it (default: a random name)")
	flags.BoolVar(&q.release, "release", false, "only end the reservations; with --holder, only those of that owner")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		for _, arg := range args {
			if err := add(q, arg); err != nil {
				return err
			}
		}
		switch {
		case q.wait < 0:
			return usage.Errorf("--wait is %v; it must not be negative", q.wait)
		case flags.Changed("reserve") && (q.reserve < time.Second || q.reserve > 24*time.Hour):
			return usage.Errorf("--reserve is %v; it must be from 1s to 24h", q.reserve)
		case q.release && q.wait+q.reserve > 0:
			return usage.Errorf("--release can't be combined with --wait or --reserve")
		case q.release:
			return releaseStop(cmd.Context(), env, q)
		case q.holder != "" && q.reserve == 0:
			return usage.Errorf("--holder needs --reserve or --release")
		}
		q.holder = cmp.Or(q.holder, "metactl-"+strings.ToLower(rand.Text()[:8]))
		verdict, err := awaitStopVerdict(cmd.Context(), env, q)
		if err != nil {
			return err
		}
		return showStopVerdict(env, q, verdict)
	}
	return cmd
}

func releaseStop(ctx context.Context, env *ctl.Env, q *stopQuestion) error {
	req := &metasrvpb.ReleaseStopRequest{NodeIds: q.nodes, MemberIds: q.members, Holder: q.holder}
	return ctl.PrintRPC(ctx, env, metasrvpb.NewClusterClient, metasrvpb.ClusterClient.ReleaseStop, req,
		func(w *output.Printer, resp *metasrvpb.ReleaseStopResponse) {
			w.Printf("released %s\n", plural.Count(resp.Released, "reservation"))
		})
}

// awaitStopVerdict asks until the verdict is yes, the question is refused, or q.wait has passed.
func awaitStopVerdict(ctx context.Context, env *ctl.Env, q *stopQuestion) (*metasrvpb.StopVerdict, error) {
	for end, said := time.Now().Add(q.wait), ""; ; {
		verdict, err := askToStop(ctx, env, q)
		_, unreachable := errors.AsType[*probe.UnreachableError](err)
		transient := unreachable || errors.Is(err, context.DeadlineExceeded) || status.Code(err) == codes.Unavailable ||
			status.Code(err) == codes.DeadlineExceeded
		if verdict.GetOk() || err != nil && !transient || !time.Now().Before(end) {
			return verdict, err
		}
		reason := cmp.Or(strings.Join(verdict.GetReasons(), "; "), "no metasrv leader responds")
		for _, r := range verdict.GetReservations() {
			if r.NodeId != 0 && len(q.nodes) > 0 {
				reason += fmt.Sprintf("; %s has reserved the stop of node %d", r.Holder, r.NodeId)
			}
		}
		if reason != said {
			env.Err.Printf("waiting: %s\n", reason)
			said = reason
		}
		if !sleep.For(ctx, min(time.Until(end), statuscmd.PollInterval)) {
			return nil, ctx.Err()
		}
	}
}

func askToStop(ctx context.Context, env *ctl.Env, q *stopQuestion) (verdict *metasrvpb.StopVerdict, err error) {
	unimplemented := false
	err = env.WithClientTimeout(ctx, func(ctx context.Context, c *client.Client) (err error) {
		var resp interface{ GetVerdict() *metasrvpb.StopVerdict }
		if q.reserve > 0 {
			resp, err = c.Cluster().ReserveStop(ctx, &metasrvpb.ReserveStopRequest{
				NodeIds: q.nodes, MemberIds: q.members, DurationMs: parse.InMilliseconds(q.reserve), Holder: q.holder,
			})
		} else {
			resp, err = c.Cluster().CheckStop(ctx, &metasrvpb.CheckStopRequest{NodeIds: q.nodes, MemberIds: q.members})
		}
		verdict, unimplemented = resp.GetVerdict(), status.Code(err) == codes.Unimplemented
		return err
	})
	if unimplemented && q.reserve == 0 && len(q.members) > 0 {
		return askMembersToStop(ctx, env, q.members)
	}
	return verdict, err
}

// askMembersToStop answers from the members' statuses, while the metasrv leader runs a release
// without CheckStop.
func askMembersToStop(ctx context.Context, env *ctl.Env, ids []string) (*metasrvpb.StopVerdict, error) {
	found, err := statuscmd.CheckCluster(ctx, env)
	if err != nil {
		return nil, err
	}
	if s := found.HealthStatus; s.State == health.Unavailable || s.MemberFailures < len(ids) {
		return &metasrvpb.StopVerdict{Reasons: []string{"the cluster is " + s.String()}}, nil
	}
	ctx, cancel := context.WithTimeout(ctx, env.Timeout)
	defer cancel()
	for _, a := range found.Results {
		stays := a.Status.GetMember().GetVoter() && a.Status.GetNotReady() == "" && !slices.Contains(ids, a.ID)
		if stays && !env.Prober().ConfirmsLeader(ctx, a.Endpoint) {
			return &metasrvpb.StopVerdict{Reasons: []string{a.ID + " gets no response from the metasrv leader"}}, nil
		}
	}
	return &metasrvpb.StopVerdict{Ok: true}, nil
}

func showStopVerdict(env *ctl.Env, q *stopQuestion, verdict *metasrvpb.StopVerdict) error {
	err := env.PrintResponse(verdict, func(w *output.Printer) {
		w.Printf("%s\n", output.YesNo(verdict.Ok))
		if verdict.Ok && q.reserve > 0 {
			w.Printf("The stop is reserved by %s for %s, or until the restart.\n", q.holder, q.reserve)
			return
		}
		var regions []string
		for _, id := range verdict.RegionIds[:min(len(verdict.RegionIds), maxShownRegions)] {
			regions = append(regions, metasrv.RegionID(id).String())
		}
		if more := verdict.Regions - uint64(len(regions)); more > 0 {
			regions = append(regions, fmt.Sprintf("and %d more", more))
		}
		if len(regions) > 0 {
			w.Printf("Regions that would refuse writes: %s\n", strings.Join(regions, ", "))
		}
		for _, r := range verdict.Reservations {
			left := (time.Duration(r.RemainingMs) * time.Millisecond).Round(time.Second)
			w.Printf("The stop of %s is reserved by %s for another %s.\n", cmp.Or(r.MemberId, fmt.Sprint("node ", r.NodeId)), r.Holder, left)
		}
	})
	if err != nil || verdict.Ok {
		return err
	}
	return &failure.UnhealthyError{Problems: verdict.Reasons, Code: failure.ExitDegraded}
}
