package lockcmd

import (
	"context"
	"time"

	"github.com/spf13/cobra"

	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/cmd/metactl/internal/ctl"
	"github.com/metasrv/metasrv/cmd/metactl/internal/output"
	"github.com/metasrv/metasrv/cmd/metactl/internal/usage"
	"github.com/metasrv/metasrv/internal/plural"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// NewSession returns the command "metactl session".
func NewSession(env *ctl.Env) *cobra.Command {
	limit := uint32(100)
	list := &cobra.Command{
		Use: "list", Aliases: []string{"ls"}, Args: usage.NoArgs(),
		Short:   "List open sessions, and when they expire",
		Example: "  metactl session list",
		RunE: func(cmd *cobra.Command, _ []string) error {
			return env.WithClient(cmd.Context(), func(ctx context.Context, c *client.Client) error { return listSessions(ctx, env, c, limit) })
		},
	}
	list.Flags().Uint32Var(&limit, "limit", limit, "`N` maximum number of sessions to list")
	ttl := &cobra.Command{
		Use: "ttl DURATION", Args: usage.Args(cobra.ExactArgs(1), "a duration"),
		Short: "Change how long a session is kept after its last use",
		Long: `Changes how long after its last use a session is forgotten, from 10s to 168h.

A client whose session was forgotten opens another one by itself. Requests that were under way for longer end with
OUTCOME_UNKNOWN, so the time must outlast their retries. A shorter time counts when the longer one before it has passed.`,
		Example: "  metactl session ttl 24h",
		RunE: func(cmd *cobra.Command, args []string) error {
			d, err := time.ParseDuration(args[0])
			if err != nil || d <= 0 {
				return usage.Errorf("%q is not a duration such as 30s or 10m", args[0])
			}
			return env.WithClientTimeout(cmd.Context(), func(ctx context.Context, c *client.Client) error {
				_, err := c.Maintenance().ConfigureSessions(ctx, &metasrvpb.ConfigureSessionsRequest{TtlMs: uint64(d.Milliseconds())})
				return err
			})
		},
	}
	return usage.Group("session", "Clients whose requests are executed once", list, ttl)
}

func listSessions(ctx context.Context, env *ctl.Env, c *client.Client, limit uint32) error {
	return ctl.PrintPagedList(ctx, env, output.PagedList[*metasrvpb.SessionsResponse]{
		Fetch: func(ctx context.Context, token string) (*metasrvpb.SessionsResponse, error) {
			page, err := c.Maintenance().Sessions(ctx, &metasrvpb.SessionsRequest{Limit: limit, PageToken: token})
			if err != nil {
				return nil, err
			}
			if limit -= uint32(len(page.Sessions)); limit == 0 {
				page.NextPageToken = ""
			}
			return page, nil
		},
		Columns: func(*metasrvpb.SessionsResponse) []string { return []string{"SESSION", "IDLE", "RESULTS", "BYTES"} },
		Rows: func(g *output.Grid, page *metasrvpb.SessionsResponse) {
			for _, s := range page.Sessions {
				g.Row(output.Number(s.Session), output.Duration(output.Millis(s.IdleMs)), output.Number(s.Results), output.Size(s.ResultBytes))
			}
		},
		Footer: printSessionTTL,
	})
}

func printSessionTTL(w *output.Printer, resp *metasrvpb.SessionsResponse) {
	w.Printf("\n%s, kept for %s after the last use\n", plural.Count(resp.Open, "open session"), output.Duration(output.Millis(resp.TtlMs)))
	if resp.ConfiguredTtlMs != resp.TtlMs {
		w.Printf("%s was set, and takes effect when the longer time has passed since the change\n", output.Duration(output.Millis(resp.ConfiguredTtlMs)))
	}
}
