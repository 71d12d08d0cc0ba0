package authcmd

import (
	"context"
	"time"

	"github.com/spf13/cobra"

	"github.com/metasrv/metasrv/auth"
	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/cmd/metactl/internal/ctl"
	"github.com/metasrv/metasrv/cmd/metactl/internal/output"
	"github.com/metasrv/metasrv/cmd/metactl/internal/usage"
	"github.com/metasrv/metasrv/internal/plural"
	"github.com/metasrv/metasrv/internal/tokentext"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// NewToken returns the command "metactl token".
func NewToken(env *ctl.Env) *cobra.Command {
	list := &cobra.Command{
		Use: "list", Aliases: []string{"ls"}, Args: usage.NoArgs(),
		Short:   "List tokens with their roles, and when they expire",
		Example: "  metactl token list",
		RunE: func(cmd *cobra.Command, _ []string) error {
			req := &metasrvpb.ListTokensRequest{Header: env.ReadHeader()}
			return ctl.PrintRPC(cmd.Context(), env, metasrvpb.NewAuthClient, metasrvpb.AuthClient.ListTokens, req, printTokens)
		},
	}
	confirm := &cobra.Command{
		Use: "confirm", Args: usage.NoArgs(),
		Short: "Confirm the tokens of a restored state",
		Long: `A restored or recovered state has the tokens of its time, also tokens that were revoked later. "metactl status" has a notice
until each of them is revoked or confirmed. Look at "metactl token list" first, and revoke again what was revoked.`,
		Example: "  metactl token confirm",
		RunE: func(cmd *cobra.Command, _ []string) error {
			req := &metasrvpb.ConfirmTokensRequest{}
			return ctl.PrintRPC(cmd.Context(), env, metasrvpb.NewAuthClient, metasrvpb.AuthClient.ConfirmTokens, req, printConfirmedTokens)
		},
	}
	return usage.Group("token", "Tokens of callers, and their roles", tokenCreateCommand(env), list, tokenRevokeCommand(env), confirm)
}

func tokenCreateCommand(env *ctl.Env) *cobra.Command {
	var name, role, replaces string
	var ttl time.Duration
	var node uint64
	cmd := &cobra.Command{
		Use: "create --role ROLE --name NAME", Args: usage.NoArgs(),
		Short: "Create a token, and print it once",
		Long: `Creates a token, and prints it. The cluster stores only a hash, so the token can't be shown again.

ROLE is one of these:
  admin     everything
  operator  everything except tokens
  frontend  tables, routes, keys, locks, and heartbeats of frontends
  datanode  routes, keys, locks, and heartbeats of datanodes
  reader    reads`,
		Example: `  metactl token create --role operator --name ann --ttl 720h > ann.token
  metactl token create --role datanode --name datanode-7 --node 7 > datanode-7.token`,
		RunE: func(cmd *cobra.Command, _ []string) error {
			r, err := auth.ParseRole(role)
			switch {
			case role == "" || name == "":
				return usage.Errorf("--role and --name are required")
			case err != nil:
				return usage.Errorf("--%v", err)
			case ttl < 0 || ttl > 0 && ttl < time.Millisecond:
				return usage.Errorf("--ttl is %s; it must be above zero, or 0 for a token that doesn't expire", ttl)
			}
			req := &metasrvpb.CreateTokenRequest{Name: name, Role: r, NodeId: node, Replaces: replaces, TtlMs: uint64(ttl.Milliseconds())}
			return env.WithClientTimeout(cmd.Context(), func(ctx context.Context, c *client.Client) error { return createToken(ctx, env, c, req) })
		},
	}
	flags := cmd.Flags()
	flags.SortFlags = false
	flags.StringVar(&role, "role", "", "`ROLE` admin, operator, frontend, datanode or reader (required)")
	flags.StringVar(&name, "name", "", "`NAME` name of the caller, unique among the tokens (required)")
	flags.DurationVar(&ttl, "ttl", 0, "`TIME` time until the token expires, such as 720h; 0: never")
	flags.Uint64Var(&node, "node", 0, "`ID` the only node as which the caller may send heartbeats, for the role datanode (default any)")
	flags.StringVar(&replaces, "replaces", "", "`NAME` token whose locks the new token shares; it stays valid until you revoke it")
	return cmd
}

// createToken creates a token. In text mode, only the secret goes to standard output, so that it
// can be redirected to a file.
func createToken(ctx context.Context, env *ctl.Env, c *client.Client, req *metasrvpb.CreateTokenRequest) error {
	token := tokentext.New()
	req.Hash = auth.Hash(token)
	resp, err := metasrvpb.NewAuthClient(c).CreateToken(ctx, req)
	if err != nil {
		return err
	}
	if req.Replaces != "" && resp.Token.GetIdentity() == "" {
		env.Err.Printf("The metasrv leader runs an earlier release, and has ignored --replaces.\n")
	}
	if env.Format == output.FormatJSON {
		described, err := output.ToJSON(resp.Token)
		if err != nil {
			return err
		}
		return output.WriteJSON(env.Out, map[string]any{"secret": token, "token": described})
	}
	ends := "doesn't expire"
	if resp.Token.ExpiresMs != 0 {
		ends = "expires at " + output.Date(resp.Token.ExpiresMs)
	}
	env.Err.Printf("This is the token %s with the role %s. It %s. Store it now: it can't be shown again.\n", resp.Token.Name,
		auth.NameOf(resp.Token.Role), ends)
	return env.Out.PrintBuffered(func(w *output.Printer) { w.Printf("%s\n", token) })
}

func printTokens(w *output.Printer, resp *metasrvpb.ListTokensResponse) {
	g := output.NewGrid(w, "NAME", "ROLE", "NODE", "CREATED", "EXPIRES")
	for _, t := range resp.Tokens {
		node := output.EmptyCell
		if t.NodeId != 0 {
			node = output.Number(t.NodeId)
		}
		until := output.Date(t.ExpiresMs)
		if auth.Expired(t, time.Now().UnixMilli()) {
			until += " (expired)"
		} else if t.ConfirmedRestoreMs != resp.Header.GetClusterRestoredAtMs() {
			until += " (restored, not confirmed)"
		}
		g.Row(t.Name, auth.NameOf(t.Role), node, output.Date(t.CreatedMs), until)
	}
	g.Flush()
}

func printConfirmedTokens(w *output.Printer, resp *metasrvpb.ConfirmTokensResponse) {
	w.Printf("confirmed %s\n", plural.Count(resp.Confirmed, "restored token"))
}
