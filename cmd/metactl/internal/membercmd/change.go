package membercmd

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/cmd/metactl/internal/await"
	"github.com/metasrv/metasrv/cmd/metactl/internal/change"
	"github.com/metasrv/metasrv/cmd/metactl/internal/complete"
	"github.com/metasrv/metasrv/cmd/metactl/internal/ctl"
	"github.com/metasrv/metasrv/cmd/metactl/internal/output"
	"github.com/metasrv/metasrv/cmd/metactl/internal/usage"
	"github.com/metasrv/metasrv/internal/memberid"
	"github.com/metasrv/metasrv/internal/shell"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

const configIndexFlagUsage = "`INDEX` make the change only if the configuration still has this index (see: metactl member list)"

func memberAddCommand(env *ctl.Env) *cobra.Command {
	req := &metasrvpb.AddMemberRequest{}
	cmd := newMemberCommand(env, "add ID", "Add a new member, as a non-voter",
		`Adds a new member as a non-voter: it receives the log, and doesn't vote. Promote it when it has caught up. With --promote, the
metasrv leader does that by itself.

The id of a removed member can't be used again. Adding a member twice changes nothing.`,
		func(ctx context.Context, c *client.Client, id string) error {
			if req.RaftAddr == "" {
				return usage.Errorf("--raft-addr is missing: the address at which the other members reach the raft port of %s", id)
			}
			req.Id = id
			resp, err := c.Maintenance().AddMember(ctx, req)
			if err != nil {
				return err
			}
			env.Completion = await.Join(id)
			if req.Promote {
				env.Completion = await.Promotion(id, 0)
			}
			voter := isVoter(ctx, c, id)
			return env.PrintResponse(resp, func(w *output.Printer) {
				if voter {
					w.Printf("member %s at %s is a voter of the cluster already (configuration %d); nothing was changed\n",
						id, req.RaftAddr, resp.ConfigurationIndex)
					return
				}
				w.Printf("added member %s at %s as a non-voter (configuration %d)\n\nStart it with an empty folder, if it doesn't run yet:\n"+
					"  metasrv server --member-id %s --data-dir FOLDER --raft-addr %s --initial-cluster-state existing …\n",
					id, req.RaftAddr, resp.ConfigurationIndex, shell.Quote(id), shell.Quote(req.RaftAddr))
				if resp.GetPromotes() {
					w.Printf("It becomes a voter as soon as it has caught up. To wait for that:\n  metactl status --wait 10m\n")
					return
				}
				if req.Promote {
					env.Err.Printf("The metasrv leader runs an earlier release, which doesn't promote members by itself.\n")
				}
				w.Printf("When it has caught up:\n  metactl member promote %s\n", shell.Arg(id))
			})
		})
	cmd.Flags().StringVar(&req.RaftAddr, "raft-addr", "", "`HOST:PORT` address at which the other members reach it (required)")
	cmd.Flags().BoolVar(&req.Promote, "promote", false, "make it a voter as soon as it has caught up")
	cmd.Flags().Uint64Var(&req.ConfigurationIndex, "at", 0, configIndexFlagUsage)
	cmd.Example = "  metactl member add m4 --raft-addr 10.0.0.4:3003"
	return change.WithWait(env, "the member has joined, or with --promote until it votes", cmd)
}

// isVoter reports whether the member with the given id is a voter. It returns false if the lookup
// fails.
func isVoter(ctx context.Context, c *client.Client, id string) bool {
	resp, err := c.Cluster().ListMembers(ctx, &metasrvpb.ListMembersRequest{})
	return err == nil && slices.ContainsFunc(resp.Members, func(m *metasrvpb.Member) bool { return m.GetId() == id && m.GetVoter() })
}

func memberPromoteCommand(env *ctl.Env) *cobra.Command {
	req := &metasrvpb.PromoteMemberRequest{}
	cmd := newMemberCommand(env, "promote ID", "Let a non-voter vote, once it has caught up",
		"Makes a non-voter a voter. Until the member has caught up, the command fails, and names the number of missing entries.",
		func(ctx context.Context, c *client.Client, id string) error {
			req.Id = id
			resp, err := c.Maintenance().PromoteMember(ctx, req)
			if err != nil {
				return err
			}
			return env.PrintResponse(resp, func(w *output.Printer) {
				w.Printf("member %s votes (configuration %d)\n", id, resp.ConfigurationIndex)
			})
		})
	cmd.Flags().Uint64Var(&req.ConfigurationIndex, "at", 0, configIndexFlagUsage)
	run := cmd.RunE
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if env.Wait.On {
			if err := change.WaitFor(cmd.Context(), env, await.Promotion(args[0], req.ConfigurationIndex)); err != nil {
				return err
			}
		}
		return run(cmd, args) // for a voter, this only fetches the result
	}
	cmd.Example = "  metactl member promote m4"
	cmd.ValidArgsFunction = complete.Members(env)
	return change.WithWait(env, "the member has caught up", cmd)
}

func memberRemoveCommand(env *ctl.Env) *cobra.Command {
	req, yes := &metasrvpb.RemoveMemberRequest{}, false
	cmd := newMemberCommand(env, "remove ID", "Remove a member forever",
		`Removes a member forever. Its process ends. Its id and its data folder can't be used again.

A silent member may only restart. So on a terminal, the command asks before it removes one.

Removals that would endanger the cluster are refused:
  - If too few of the remaining voters respond, writes would stop. --force skips this check. The removal itself still needs a
    majority of the current voters.
  - If two voters remain, the loss of one more stops writes. Add and promote another member first, or allow it with --shrink.
  - If the stop of another member is reserved, a majority must remain without both. No flag skips this check.

A metasrv leader hands over before it is removed. If a majority is lost already, see: metasrv recover --help`,
		func(ctx context.Context, c *client.Client, id string) error {
			req.Id = id
			warning := removalWarning(ctx, c, id)
			resp, err := c.Maintenance().RemoveMember(ctx, req)
			if err == nil || errors.Is(err, metasrv.ErrMemberNotFound) {
				warnOfMemberNamed(ctx, env, c, id)
			}
			if err != nil {
				return err
			}
			if warning != "" {
				env.Err.Printf("%s\n", warning)
			}
			return env.PrintResponse(resp, func(w *output.Printer) {
				w.Printf("removed member %s (configuration %d)\n", id, resp.ConfigurationIndex)
			})
		})
	run := cmd.RunE
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if !yes {
			if err := confirmMemberRemoval(cmd.Context(), env, args[0]); err != nil {
				return err
			}
		}
		return run(cmd, args)
	}
	cmd.Flags().BoolVarP(&yes, "yes", "y", false, "don't ask before a silent member is removed")
	cmd.Flags().BoolVar(&req.Force, "force", false, "don't check whether enough of the remaining voters respond")
	cmd.Flags().BoolVar(&req.Shrink, "shrink", false, "allow that fewer than three voters remain")
	cmd.Flags().Uint64Var(&req.ConfigurationIndex, "at", 0, configIndexFlagUsage)
	cmd.Example = "  metactl member remove m2"
	cmd.ValidArgsFunction = complete.Members(env)
	return cmd
}

// removalWarning returns a warning if id is a working voter without which the next failure
// costs the majority. Otherwise it returns "".
func removalWarning(ctx context.Context, c *client.Client, id string) string {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	resp, _ := membersFromLeader(ctx, c, nil) // the warning is optional
	voters, working := 0, 0
	removesVoter := false
	for _, m := range resp.GetMembers() {
		switch {
		case !m.GetVoter():
		case m.GetId() == id:
			removesVoter = m.GetSilentMs() == 0
		case m.GetSilentMs() > 0:
			voters++
		default:
			voters++
			working++
		}
	}
	if !removesVoter || working > voters/2+1 {
		return ""
	}
	return fmt.Sprintf("Warning: %d of %d voters work. The next failure or restart of a voter stops metasrv.", working, voters)
}

// warnOfMemberNamed prints a warning if a removal has left a member with the given name.
func warnOfMemberNamed(ctx context.Context, env *ctl.Env, c *client.Client, name string) {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	resp, _ := c.Cluster().ListMembers(ctx, &metasrvpb.ListMembersRequest{}) // the warning is optional
	if id := memberid.Resolve(resp.GetMembers(), name); id != name {
		env.Err.Printf("Member %s stays in the cluster. A removal needs the whole id, because a successor has the same name:\n"+
			"  metactl member remove %s\n", id, shell.Arg(id))
	}
}

// confirmMemberRemoval asks for confirmation before an unresponsive member is removed. Without a
// terminal, it only prints a warning.
func confirmMemberRemoval(ctx context.Context, env *ctl.Env, id string) error {
	var silent *metasrvpb.Member
	err := env.WithClientTimeout(ctx, func(ctx context.Context, c *client.Client) error {
		resp, err := membersFromLeader(ctx, c, env.ReadHeader())
		for _, m := range resp.GetMembers() {
			if m.GetId() == id && m.GetSilentMs() > 0 {
				silent = m
			}
		}
		return err
	})
	if err != nil || silent == nil {
		return err
	}
	env.Err.Printf("Member %s has not responded for %s. If it only restarts, wait for it. Removal is forever:\n"+
		"its id and its data folder can't be used again. Replace it by a new member with an empty folder.\n", id,
		output.Duration(output.Millis(silent.GetSilentMs())))
	if !env.Interactive {
		return nil
	}
	env.Err.Printf("Type %s to remove it: ", id)
	return change.Confirm(env, id, "member "+id+" was not removed")
}

func memberUpdateCommand(env *ctl.Env) *cobra.Command {
	req := &metasrvpb.UpdateMemberRequest{}
	cmd := newMemberCommand(env, "update ID", "Change the address at which the others reach a member",
		"Changes the raft address of a member. Run this command first. Then start the member with the new address.",
		func(ctx context.Context, c *client.Client, id string) error {
			if req.RaftAddr == "" {
				return usage.Errorf("--raft-addr is missing: the new address of the raft port of %s", id)
			}
			req.Id = id
			resp, err := c.Maintenance().UpdateMember(ctx, req)
			if err != nil {
				return err
			}
			return env.PrintResponse(resp, func(w *output.Printer) {
				w.Printf("the other members reach %s at %s now (configuration %d)\n", id, req.RaftAddr, resp.ConfigurationIndex)
			})
		})
	cmd.Flags().StringVar(&req.RaftAddr, "raft-addr", "", "`HOST:PORT` new address (required)")
	cmd.Flags().Uint64Var(&req.ConfigurationIndex, "at", 0, configIndexFlagUsage)
	cmd.Example = "  metactl member update m2 --raft-addr m2.example.org:3003"
	cmd.ValidArgsFunction = complete.Members(env)
	return cmd
}

func memberTransferLeaderCommand(env *ctl.Env) *cobra.Command {
	return &cobra.Command{
		Use: "transfer-leader [ID]", Args: usage.Args(cobra.MaximumNArgs(1), "at most the id of a member"),
		Short: "Make another member the metasrv leader",
		Long: `Makes another voter the metasrv leader: the given one, or the best one by its --leader-priority and its log. Any member passes the
request on, so the command also works while the client port of the leader hangs.

A working member with a higher --leader-priority takes the leadership back after some seconds.`,
		Example:           "  metactl member transfer-leader m3",
		ValidArgsFunction: complete.Members(env),
		RunE: func(cmd *cobra.Command, args []string) error {
			req := &metasrvpb.TransferLeadershipRequest{}
			if len(args) == 1 {
				req.Id = args[0]
			}
			return ctl.PrintRPC(cmd.Context(), env, metasrvpb.NewMaintenanceClient, metasrvpb.MaintenanceClient.TransferLeadership, req,
				func(w *output.Printer, resp *metasrvpb.TransferLeadershipResponse) {
					w.Printf("member %s is the metasrv leader\n", resp.Id)
				})
		},
	}
}

// newMemberCommand returns a command that calls f with its member id argument.
func newMemberCommand(env *ctl.Env, use, short, long string, f func(context.Context, *client.Client, string) error) *cobra.Command {
	return &cobra.Command{
		Use: use, Args: usage.Args(cobra.ExactArgs(1), "the id of a member"), Short: short, Long: long,
		RunE: func(cmd *cobra.Command, args []string) error {
			return env.WithClientTimeout(cmd.Context(), func(ctx context.Context, c *client.Client) error { return f(ctx, c, args[0]) })
		},
	}
}
