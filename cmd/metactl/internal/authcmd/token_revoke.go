package authcmd

import (
	"context"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/metasrv/metasrv/auth"
	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/cmd/metactl/internal/change"
	"github.com/metasrv/metasrv/cmd/metactl/internal/ctl"
	"github.com/metasrv/metasrv/cmd/metactl/internal/output"
	"github.com/metasrv/metasrv/cmd/metactl/internal/usage"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

func tokenRevokeCommand(env *ctl.Env) *cobra.Command {
	var yes bool
	cmd := &cobra.Command{
		Use: "revoke NAME", Args: usage.Args(cobra.ExactArgs(1), "the name of a token"),
		Short: "Revoke a token",
		Long: `Revokes a token. Requests with it are refused at once, and its open streams end with their next message. A member that
has lost the metasrv leader accepts the token until they are in contact again.

On a terminal, the command asks before it revokes the last token of an admin.`,
		Example: "  metactl token revoke ann",
		RunE: func(cmd *cobra.Command, args []string) error {
			name := args[0]
			if !yes {
				if err := confirmRevocation(cmd.Context(), env, name); err != nil {
					return err
				}
			}
			req := &metasrvpb.RevokeTokenRequest{Name: name}
			return ctl.PrintRPC(cmd.Context(), env, metasrvpb.NewAuthClient, metasrvpb.AuthClient.RevokeToken, req,
				func(w *output.Printer, resp *metasrvpb.RevokeTokenResponse) {
					w.Printf("revoked the token %s\n", resp.Token.Name)
				})
		},
	}
	cmd.Flags().BoolVarP(&yes, "yes", "y", false, "don't ask before the last token of an admin is revoked")
	return cmd
}

// confirmRevocation asks for confirmation before the last admin token is revoked. Without a
// terminal, it only prints a warning.
func confirmRevocation(ctx context.Context, env *ctl.Env, name string) error {
	var last bool
	err := env.WithClientTimeout(ctx, func(ctx context.Context, c *client.Client) error {
		resp, err := metasrvpb.NewAuthClient(c).ListTokens(ctx, &metasrvpb.ListTokensRequest{})
		last = isLastAdminToken(resp.GetTokens(), name, time.Now())
		return err
	})
	if err != nil || !last {
		return err
	}
	env.Err.Printf("%s is the last token of an admin. Without it, admins need a client certificate with the role admin,\n"+
		"or a bootstrap token, for which the members may have to restart.\n", name)
	if !env.Interactive {
		return nil
	}
	env.Err.Printf("Type %s to revoke it: ", name)
	return change.Confirm(env, name, "the token "+name+" was not revoked")
}

// isLastAdminToken reports whether the named token is the only unexpired admin token.
func isLastAdminToken(tokens []*metasrvpb.Token, name string, now time.Time) bool {
	admins := slices.DeleteFunc(slices.Clone(tokens), func(t *metasrvpb.Token) bool {
		return t.GetRole() != auth.Admin || auth.Expired(t, now.UnixMilli())
	})
	return len(admins) == 1 && admins[0].GetName() == name
}
