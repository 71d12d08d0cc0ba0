package main

import (
	"context"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/metasrv/metasrv/auth"
	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/cmd/metactl/internal/output"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

func (a *app) tokenRevokeCommand() *cobra.Command {
	var yes bool
	cmd := &cobra.Command{
		Use: "revoke NAME", Args: expectArgs(cobra.ExactArgs(1), "the name of a token"),
		Short: "Revoke a token",
		Long: `Revokes a token. Requests with it are refused at once, and its open streams end with their next message. A member that
has lost the metasrv leader accepts the token until they are in contact again.

On a terminal, the command asks before it revokes the last token of an admin.`,
		Example: "  metactl token revoke ann",
		RunE: func(cmd *cobra.Command, args []string) error {
			name := args[0]
			if !yes {
				if err := a.confirmRevocation(cmd.Context(), name); err != nil {
					return err
				}
			}
			return a.withClientTimeout(cmd.Context(), func(ctx context.Context, c *client.Client) error {
				resp, err := metasrvpb.NewAuthClient(c).RevokeToken(ctx, &metasrvpb.RevokeTokenRequest{Name: name})
				if err != nil {
					return err
				}
				return a.printResponse(resp, func(w *output.Printer) { w.Printf("revoked the token %s\n", resp.Token.Name) })
			})
		},
	}
	cmd.Flags().BoolVarP(&yes, "yes", "y", false, "don't ask before the last token of an admin is revoked")
	return cmd
}

// confirmRevocation asks for confirmation before the last admin token is revoked. Without a
// terminal, it only prints a warning.
func (a *app) confirmRevocation(ctx context.Context, name string) error {
	var last bool
	err := a.withClientTimeout(ctx, func(ctx context.Context, c *client.Client) error {
		resp, err := metasrvpb.NewAuthClient(c).ListTokens(ctx, &metasrvpb.ListTokensRequest{})
		last = isLastAdminToken(resp.GetTokens(), name, time.Now())
		return err
	})
	if err != nil || !last {
		return err
	}
	a.err.Printf("%s is the last token of an admin. Without it, admins need a client certificate with the role admin,\n"+
		"or a bootstrap token, for which the members may have to restart.\n", name)
	if !a.interactive {
		return nil
	}
	a.err.Printf("Type %s to revoke it: ", name)
	return a.confirm(name, "the token "+name+" was not revoked")
}

// isLastAdminToken reports whether the named token is the only unexpired admin token.
func isLastAdminToken(tokens []*metasrvpb.Token, name string, now time.Time) bool {
	admins := slices.DeleteFunc(slices.Clone(tokens), func(t *metasrvpb.Token) bool {
		return t.GetRole() != auth.Admin || auth.Expired(t, now.UnixMilli())
	})
	return len(admins) == 1 && admins[0].GetName() == name
}
