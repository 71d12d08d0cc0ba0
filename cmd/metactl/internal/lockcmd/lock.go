// Package lockcmd implements "metactl lock", "metactl election" and "metactl session", which show
// what clients hold.
package lockcmd

import (
	"cmp"
	"context"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/cmd/metactl/internal/ctl"
	"github.com/metasrv/metasrv/cmd/metactl/internal/output"
	"github.com/metasrv/metasrv/cmd/metactl/internal/usage"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// defaultLockLimit is the default --limit of "lock list" and "election list".
const defaultLockLimit = 1000

// New returns the command "metactl lock".
func New(env *ctl.Env) *cobra.Command {
	list := listClaimsCommand(env, "List locks with their holders, and who waits for them", false)
	list.Example = "  metactl lock list"
	release := &cobra.Command{
		Use: "break NAME", Args: usage.Args(cobra.ExactArgs(1), "the name of a lock"),
		Short: "Take a lock away from its holder",
		Long: `Takes a lock away from its holder, and all other locks and elections of this holder. The client that has waited longest gets
the lock. With --auth, this needs the role operator, unless you own the holder.

The former holder may not notice at once, and may go on as if it had the lock. So the resource behind the lock must refuse
the lower fencing token. A holder that has failed loses its locks automatically, after its time to live.`,
		Example: "  metactl lock break backup",
		RunE: func(cmd *cobra.Command, args []string) error {
			return env.WithClientTimeout(cmd.Context(), func(ctx context.Context, c *client.Client) error { return breakLock(ctx, env, c, args[0]) })
		},
	}
	return usage.Group("lock", "Locks of clients", list, release)
}

// NewElection returns the command "metactl election".
func NewElection(env *ctl.Env) *cobra.Command {
	list := listClaimsCommand(env, "List elections with their winners, and the other candidates", true)
	list.Example = "  metactl election list"
	return usage.Group("election", "Elections among clients", list)
}

func listClaimsCommand(env *ctl.Env, short string, elections bool) *cobra.Command {
	request := &metasrvpb.ListLocksRequest{Elections: elections, Limit: defaultLockLimit}
	list := &cobra.Command{
		Use: "list [PREFIX]", Aliases: []string{"ls"}, Args: usage.Args(cobra.MaximumNArgs(1), "at most one prefix"), Short: short,
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) > 0 {
				request.Prefix = []byte(args[0])
			}
			return env.WithClient(cmd.Context(), func(ctx context.Context, c *client.Client) error { return listLockClaims(ctx, env, c, request) })
		},
	}
	list.Flags().Uint32Var(&request.Limit, "limit", request.Limit, "`N` maximum number of names to list")
	return list
}

func listLockClaims(ctx context.Context, env *ctl.Env, c *client.Client, request *metasrvpb.ListLocksRequest) error {
	request.Header = env.ReadHeader()
	request.Limit = cmp.Or(request.Limit, defaultLockLimit)
	wanted := request.Limit
	columns := []string{"NAME", "HOLDER", "WHO", "TOKEN", "SINCE", "TTL"}
	if request.Elections {
		columns = append(columns, "VALUE")
	}
	return ctl.PrintPagedList(ctx, env, output.PagedList[*metasrvpb.ListLocksResponse]{
		Fetch: func(ctx context.Context, token string) (*metasrvpb.ListLocksResponse, error) {
			request.PageToken = token
			page, err := c.Locks().ListLocks(ctx, request)
			if err != nil {
				return nil, err
			}
			if request.Limit -= uint32(len(page.Names)); request.Limit == 0 {
				page.NextPageToken = ""
			}
			return page, nil
		},
		Columns: func(*metasrvpb.ListLocksResponse) []string { return columns },
		Rows: func(g *output.Grid, page *metasrvpb.ListLocksResponse) {
			for _, n := range page.Names {
				for _, claim := range n.Claims {
					g.Row(lockClaimRow(n.Name, claim, request.Elections)...)
				}
			}
		},
		Footer: func(w *output.Printer, last *metasrvpb.ListLocksResponse) {
			if last.More {
				w.Printf("\nThere are more than %d names. List more with --limit, or choose some by a prefix.\n", wanted)
			}
		},
	})
}

func lockClaimRow(name []byte, claim *metasrvpb.HolderClaim, election bool) []string {
	token := "waits"
	if claim.FencingToken > 0 {
		token = output.Number(claim.FencingToken)
	}
	since := "-" // only the metasrv leader knows the age
	if claim.AgeMs > 0 {
		since = output.Duration(output.Millis(claim.AgeMs))
	}
	who := cmp.Or(claim.HolderName, "-")
	if claim.GetOwner() != "" {
		who += " (owner " + claim.GetOwner() + ")"
	}
	row := []string{strconv.Quote(string(name)), output.Number(claim.Holder), who, token, since, output.Duration(output.Millis(claim.TtlMs))}
	if election {
		row = append(row, strconv.Quote(string(claim.Value)))
	}
	return row
}

func breakLock(ctx context.Context, env *ctl.Env, c *client.Client, name string) error {
	resp, err := c.Locks().ListLocks(ctx, &metasrvpb.ListLocksRequest{Prefix: []byte(name), Limit: 1})
	if err != nil {
		return err
	}
	if len(resp.Names) == 0 || string(resp.Names[0].Name) != name {
		return metasrv.ErrNotHeld.With("nobody holds the lock %q; see: metactl lock list", name)
	}
	holder := resp.Names[0].Claims[0]
	if _, err := c.Locks().CloseHolder(ctx, &metasrvpb.CloseHolderRequest{Holder: holder.Holder}); err != nil {
		return err
	}
	return env.PrintResponse(resp, func(w *output.Printer) {
		w.Printf("holder %d (%s) has lost the lock %q, which it held with token %d\n",
			holder.Holder, cmp.Or(holder.HolderName, "-"), name, holder.FencingToken)
	})
}
