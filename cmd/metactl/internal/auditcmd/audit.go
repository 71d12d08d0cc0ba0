// Package auditcmd implements "metactl audit", which lists the audit log.
package auditcmd

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/metasrv/metasrv/auth"
	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/cmd/metactl/internal/ctl"
	"github.com/metasrv/metasrv/cmd/metactl/internal/output"
	"github.com/metasrv/metasrv/cmd/metactl/internal/parse"
	"github.com/metasrv/metasrv/cmd/metactl/internal/usage"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// defaultAuditLimit is the default --limit of "metactl audit".
const defaultAuditLimit = 100

// New returns the command "metactl audit".
func New(env *ctl.Env) *cobra.Command {
	req := &metasrvpb.ListCallsRequest{Limit: defaultAuditLimit}
	var since string
	cmd := &cobra.Command{
		Use: "audit", Args: func(cmd *cobra.Command, args []string) error {
			if len(args) == 1 && slices.Contains([]string{"list", "ls", "log"}, args[0]) { // accept the usual list verbs
				return nil
			}
			return usage.NoArgs()(cmd, args)
		},
		Short: "Show who has changed what, and who was refused",
		Long: `Shows the last calls that have changed something, and those that were refused for lack of rights. The latest come first.

The cluster keeps the last 10,000 calls of admins and operators, 10,000 of frontends and datanodes, and 1,000 refusals.
Equal refusals are counted in one line. Members record calls if they run with --auth or --audit-log.

METHOD is the name in the protocol. Some of them are:
  table drop             Router/Delete
  kv put, kv del         Store/Put, Store/DeleteRange
  node drain, region …   Cluster/StartProcedure
  config, maintenance    Cluster/Configure
  scheduler …            Scheduler/ConfigureScheduler`,
		Example: `  metactl audit --since 2h
  metactl audit --object public.cpu
  metactl audit --who ann --failed -o json`,
		RunE: func(cmd *cobra.Command, _ []string) (err error) {
			if req.SinceMs, err = parse.Since(since, time.Now()); err != nil {
				return err
			}
			req.Header = env.ReadHeader()
			return env.WithClient(cmd.Context(), func(ctx context.Context, c *client.Client) error { return listAuditedCalls(ctx, env, c, req) })
		},
	}
	flags := cmd.Flags()
	flags.SortFlags = false
	flags.StringVar(&since, "since", "", "`TIME` only calls since then: how long ago, such as 2h, or a time in UTC, such as 2026-01-31 or 2026-01-31T15:00")
	flags.StringVar(&req.Who, "who", "", "`NAME` only calls of this caller: the name of a token or a certificate, or an IP address")
	flags.StringVar(&req.Method, "method", "", "`TEXT` only methods with this text, such as Delete or Cluster/")
	flags.StringVar(&req.Object, "object", "", "`TEXT` only objects with this text, such as the name of a table")
	flags.BoolVar(&req.OnlyFailed, "failed", false, "only calls that have failed")
	flags.Uint32Var(&req.Limit, "limit", req.Limit, "`N` maximum number of calls to show; 0: all")
	return cmd
}

func listAuditedCalls(ctx context.Context, env *ctl.Env, c *client.Client, req *metasrvpb.ListCallsRequest) error {
	left, more := req.Limit, false
	empty := "there are no audited calls. Members record calls if they run with --auth or --audit-log"
	if req.SinceMs != 0 || req.OnlyFailed || req.Who+req.Method+req.Object != "" {
		empty = "there are no such calls. See the names of methods with: metactl audit --help"
	}
	return ctl.PrintPagedList(ctx, env, output.PagedList[*metasrvpb.ListCallsResponse]{
		Fetch: func(ctx context.Context, token string) (*metasrvpb.ListCallsResponse, error) {
			req.PageToken, req.Limit = token, ctl.PageLimit(token)
			if left > 0 {
				req.Limit = min(req.Limit, left)
			}
			page, err := metasrvpb.NewAuditClient(c).ListCalls(ctx, req)
			if err != nil || left == 0 {
				return page, err
			}
			if left -= uint32(len(page.Calls)); left == 0 {
				more, page.NextPageToken = page.NextPageToken != "", ""
			}
			return page, nil
		},
		Columns: func(*metasrvpb.ListCallsResponse) []string {
			return []string{"TIME", "WHO", "ADDRESS", "METHOD", "OBJECT", "OUTCOME", "REASON"}
		},
		Rows: func(g *output.Grid, page *metasrvpb.ListCallsResponse) {
			for _, c := range page.Calls {
				g.Row(output.Date(c.TimeMs), callerText(c), cmp.Or(c.Address, output.EmptyCell), cmp.Or(c.Method, output.EmptyCell),
					cmp.Or(c.Object, output.EmptyCell), outcomeText(c), c.Reason)
			}
		},
		Footer: func(w *output.Printer, _ *metasrvpb.ListCallsResponse) {
			if more {
				w.Printf("\nThere may be earlier calls. Show more with --limit, or choose some with --since, --who, --method or --object.\n")
			}
		},
		Empty: empty,
	})
}

func callerText(c *metasrvpb.AuditedCall) string {
	if c.Who == "" {
		return "unknown"
	}
	return fmt.Sprintf("%s (%s)", c.Who, auth.NameOf(c.Role))
}

func outcomeText(c *metasrvpb.AuditedCall) string {
	if c.Count > 1 {
		return fmt.Sprintf("%s (%d times)", c.Outcome, c.Count)
	}
	return c.Outcome
}
