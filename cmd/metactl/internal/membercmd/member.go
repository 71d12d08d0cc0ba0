// Package membercmd implements "metactl member", which shows and changes the membership of a
// cluster.
package membercmd

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/cmd/metactl/internal/ctl"
	"github.com/metasrv/metasrv/cmd/metactl/internal/describe"
	"github.com/metasrv/metasrv/cmd/metactl/internal/output"
	"github.com/metasrv/metasrv/cmd/metactl/internal/stopcmd"
	"github.com/metasrv/metasrv/cmd/metactl/internal/usage"
	"github.com/metasrv/metasrv/internal/roundtrip"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

const listHelp = `Lists the members of the cluster. If they report their round trips, it also shows:

  RTT           the round trip to the metasrv leader
  MAJORITY-RTT  the round trip to a majority of the voters. A write takes at least
                this time while the member leads
  LINKS         the round trip to each member, in the order of the rows. A link may
                also be lossy, stalled or down

The last column is ZONE if a member has a --zone.`

// New returns the command "metactl member".
func New(env *ctl.Env) *cobra.Command {
	list := &cobra.Command{
		Use: "list", Aliases: []string{"ls"}, Args: usage.NoArgs(),
		Short:   "List the members of the cluster",
		Long:    listHelp,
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
		columns := []string{"MEMBER", "ROLE", "GRPC", "RAFT", "HTTP", "VERSION"}
		hasLinks := slices.ContainsFunc(resp.Members, func(m *metasrvpb.Member) bool { return len(m.GetLinks()) > 0 })
		if hasLinks {
			columns = append(columns, "RTT", "MAJORITY-RTT", "LINKS")
		}
		hasZones := slices.ContainsFunc(resp.Members, func(m *metasrvpb.Member) bool { return m.GetZone() != "" })
		if hasZones {
			columns = append(columns, "ZONE")
		}
		reserved := map[string]*metasrvpb.StopReservation{}
		for _, r := range resp.StopReservations {
			reserved[r.GetMemberId()] = r
		}
		if len(reserved) > 0 {
			columns = append(columns, "RESERVED-STOP")
		}
		g := output.NewGrid(w, columns...)
		hasLeader := slices.ContainsFunc(resp.Members, (*metasrvpb.Member).GetLeader)
		for _, m := range resp.Members {
			state := memberState(m)
			if !hasLeader && m.GetVoter() {
				state = "voter" // liveness is unknown without a leader
			}
			row := []string{m.Id, state, m.GrpcAddr, m.RaftAddr, m.HttpAddr, m.Version}
			if hasLinks {
				toLeader := roundtrip.LinkToLeader(m, resp.Members)
				row = append(row, linkText(toLeader), roundtrip.Format(m.GetMajorityRoundTripUs()), linksText(m, resp.Members))
			}
			if hasZones {
				row = append(row, m.GetZone())
			}
			if len(reserved) > 0 {
				row = append(row, describe.Reservation(reserved[m.Id]))
			}
			g.Row(row...)
		}
		g.Flush()
		if resp.ConfigurationIndex > 0 {
			w.Printf("\nconfiguration %d\n", resp.ConfigurationIndex)
		}
	})
}

// linksText formats the links of m to all members as one word, such as "-,1.2ms,down". It has no
// ids, because scripts find the row of a member by its id.
func linksText(m *metasrvpb.Member, members []*metasrvpb.Member) string {
	if len(m.GetLinks()) == 0 {
		return output.EmptyCell
	}
	var links []string
	for _, to := range members {
		links = append(links, cmp.Or(linkText(roundtrip.Link(m, to)), output.EmptyCell))
	}
	return strings.Join(links, ",")
}

// linkText returns a text such as "30ms", "30ms(lossy)" or "down". It is "" for an unknown link.
func linkText(l *metasrvpb.MemberLink) string {
	switch l.GetState() {
	case metasrvpb.MemberLink_STATE_DOWN:
		return "down"
	case metasrvpb.MemberLink_STATE_LOSSY:
		return roundtrip.Format(l.GetRoundTripUs()) + "(lossy)"
	case metasrvpb.MemberLink_STATE_STALLED:
		return roundtrip.Format(l.GetRoundTripUs()) + "(stalled)"
	default:
		return roundtrip.Format(l.GetRoundTripUs())
	}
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
