// Package membercmd implements "metactl member", which shows and changes the membership of a
// cluster.
package membercmd

import (
	"context"
	"slices"

	"github.com/spf13/cobra"

	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/cmd/metactl/internal/ctl"
	"github.com/metasrv/metasrv/cmd/metactl/internal/describe"
	"github.com/metasrv/metasrv/cmd/metactl/internal/output"
	"github.com/metasrv/metasrv/cmd/metactl/internal/stopcmd"
	"github.com/metasrv/metasrv/cmd/metactl/internal/usage"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// New returns the command "metactl member".
func New(env *ctl.Env) *cobra.Command {
	list := &cobra.Command{
		Use: "list", Aliases: []string{"ls"}, Args: usage.NoArgs(),
		Short:   "List the members of the cluster",
		Example: "  metactl member list",
		RunE: func(cmd *cobra.Command, _ []string) error {
			return env.WithClientTimeout(cmd.Context(), func(ctx context.Context, c *client.Client) error { return listMembers(ctx, env, c) })
		},
	}
	cmd := usage.Group("member", "The metasrv processes that form the cluster", list, stopcmd.NewMember(env),
		memberAddCommand(env), memberPromoteCommand(env), memberRemoveCommand(env), memberUpdateCommand(env), memberTransferLeaderCommand(env))
	cmd.Aliases = []string{"members"}
	return cmd
}

// membersFromLeader lists the members. It prefers the leader's response, because only the leader
// tracks which members are unresponsive.
func membersFromLeader(ctx context.Context, c *client.Client, h *metasrvpb.RequestHeader) (*metasrvpb.ListMembersResponse, error) {
	resp, err := c.Cluster().ListMembers(ctx, &metasrvpb.ListMembersRequest{Header: h})
	isElsewhere := slices.ContainsFunc(resp.GetMembers(), func(m *metasrvpb.Member) bool {
		return m.GetLeader() && m.GetId() != resp.GetHeader().GetMember()
	})
	if err != nil || !isElsewhere || h.GetReadLevel() == metasrvpb.ReadLevel_READ_LEVEL_STALE {
		return resp, err
	}
	// Call a leader-only RPC, so that the client is redirected and sends the next ListMembers to
	// the leader.
	if _, err := c.Cluster().ListNodes(ctx, &metasrvpb.ListNodesRequest{Limit: 1}); err != nil {
		return resp, nil
	}
	if again, err := c.Cluster().ListMembers(ctx, &metasrvpb.ListMembersRequest{}); err == nil {
		return again, nil
	}
	return resp, nil
}

func listMembers(ctx context.Context, env *ctl.Env, c *client.Client) error {
	resp, err := membersFromLeader(ctx, c, env.ReadHeader())
	if err != nil {
		return err
	}
	return env.PrintResponse(resp, func(w *output.Printer) {
		g := output.NewGrid(w, "MEMBER", "ROLE", "GRPC", "RAFT", "HTTP", "VERSION")
		hasLeader := slices.ContainsFunc(resp.Members, (*metasrvpb.Member).GetLeader)
		for _, m := range resp.Members {
			state := memberState(m)
			if !hasLeader && m.GetVoter() {
				state = "voter" // liveness is unknown without a leader
			}
			g.Row(m.Id, state, m.GrpcAddr, m.RaftAddr, m.HttpAddr, m.Version)
		}
		g.Flush()
		if resp.ConfigurationIndex > 0 {
			w.Printf("\nconfiguration %d\n", resp.ConfigurationIndex)
		}
	})
}

// memberState formats the role of m and, if m is unresponsive, the time since its last response.
func memberState(m *metasrvpb.Member) string {
	if m.GetSilentMs() == 0 {
		return describe.MemberRole(m)
	}
	vote := "non-voter"
	if m.GetVoter() {
		vote = "voter"
	}
	return vote + ", silent for " + output.Duration(output.Millis(m.GetSilentMs()))
}
