// Package eventscmd implements "metactl events", which lists and follows the events of a cluster.
package eventscmd

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"math"
	"slices"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/cmd/metactl/internal/ctl"
	"github.com/metasrv/metasrv/cmd/metactl/internal/output"
	"github.com/metasrv/metasrv/cmd/metactl/internal/parse"
	"github.com/metasrv/metasrv/cmd/metactl/internal/usage"
	"github.com/metasrv/metasrv/internal/sleep"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

const (
	// defaultEventLimit is the default --limit of "metactl events".
	defaultEventLimit = 100
	// eventPollInterval is the time between two requests of --follow.
	eventPollInterval = time.Second
)

// New returns the command "metactl events".
func New(env *ctl.Env) *cobra.Command {
	req := &metasrvpb.ListEventsRequest{}
	var since, node string
	var follow bool
	cmd := &cobra.Command{
		Use: "events", Aliases: []string{"event"}, Args: usage.NoArgs(),
		Short: "Show what has happened: failures, failovers, DDL, settings and problems",
		Long: `Shows the last events of the cluster, the oldest first. The log is replicated, so it outlives the
metasrv leader. Without a majority of the members, add --stale.

--table also finds renamed and dropped tables. --follow goes on through an outage of metasrv. With
-o json, it prints one event per line.

Kinds begin with node, failover, handover, problem, leader, member, cluster, table, schema, catalog,
procedure, setting, maintenance, scheduler, lease, restore, regions or events.`,
		Example: `  metactl events --since 2h
  metactl events --node 7 --follow
  metactl events --table cpu --kind failover -o json`,
		RunE: func(cmd *cobra.Command, _ []string) (err error) {
			if req.SinceMs, err = parse.Since(since, time.Now()); err != nil {
				return err
			}
			if cmd.Flags().Changed("node") {
				if req.NodeId, err = parse.NodeID(node); err != nil {
					return err
				}
				if req.NodeId == 0 {
					return usage.Errorf("--node is 0, but the ids of nodes begin with 1")
				}
			}
			if cmd.Flags().Changed("table") {
				if _, err := parse.TableName(req.Table); err != nil {
					return err
				}
			}
			req.Header = env.ReadHeader()
			return env.WithClient(cmd.Context(), func(ctx context.Context, c *client.Client) error { return showEvents(ctx, env, c, req, follow) })
		},
	}
	flags := cmd.Flags()
	flags.SortFlags = false
	flags.StringVar(&since, "since", "", "`TIME` only events since then: how long ago, such as 2h, or a time in UTC, such as 2026-01-31T15:00")
	flags.StringVar(&node, "node", "", "`ID` only events of this node")
	flags.StringVar(&req.Table, "table", "", "`NAME` only events of this table")
	flags.StringVar(&req.Kind, "kind", "", "`TEXT` only kinds that begin with this text, such as failover, node, table or problem")
	flags.Uint32Var(&req.Limit, "limit", defaultEventLimit, "`N` maximum number of past events to show; 0: all")
	flags.BoolVarP(&follow, "follow", "f", false, "keep running, and show each new event")
	return cmd
}

// fetchEvents returns the latest req.Limit events, or all for 0, the oldest first. The result has a
// page token if there may be earlier events.
func fetchEvents(ctx context.Context, env *ctl.Env, c *client.Client, req *metasrvpb.ListEventsRequest) (*metasrvpb.ListEventsResponse, error) {
	var all *metasrvpb.ListEventsResponse
	wanted := cmp.Or(req.Limit, math.MaxUint32)
	for next := proto.CloneOf(req); all == nil || next.PageToken != "" && wanted > 0; {
		next.Limit = min(wanted, ctl.PageLimit(next.PageToken))
		page, err := ctl.Call(ctx, env, c.Cluster().ListEvents, next)
		if err != nil {
			return nil, err
		}
		wanted -= min(wanted, uint32(len(page.Events)))
		if all == nil {
			all = page
		} else {
			all.Events = append(all.Events, page.Events...)
		}
		next.PageToken, all.NextPageToken = page.NextPageToken, page.NextPageToken
	}
	slices.SortFunc(all.Events, func(x, y *metasrvpb.Event) int {
		return cmp.Or(cmp.Compare(x.TimeMs, y.TimeMs), cmp.Compare(x.Id, y.Id))
	})
	return all, nil
}

func showEvents(ctx context.Context, env *ctl.Env, c *client.Client, req *metasrvpb.ListEventsRequest, follow bool) error {
	list, err := fetchEvents(ctx, env, c, req)
	if err != nil {
		return err
	}
	if follow {
		return followEvents(ctx, env, c, req, list)
	}
	err = env.PrintResponse(list, func(w *output.Printer) {
		if len(list.Events) > 0 {
			printEvents(newEventGrid(w), list.Events)
		}
	})
	switch {
	case env.Format == output.FormatJSON:
	case list.Incomplete != "":
		env.Err.Printf("%s\n", list.Incomplete)
	case len(list.Events) == 0:
		env.Err.Printf("no event matches. See the filters with: metactl events --help\n")
	case list.NextPageToken != "":
		env.Err.Printf("there may be earlier events. Show all with --limit 0\n")
	}
	return err
}

// followEvents prints list, and then each new event until ctx is cancelled.
func followEvents(ctx context.Context, env *ctl.Env, c *client.Client, req *metasrvpb.ListEventsRequest, list *metasrvpb.ListEventsResponse) error {
	grid, warned := newEventGrid(env.Out), false
	for req.Limit = 0; ; {
		if err := streamEvents(env, grid, list.Events); err != nil {
			return err
		}
		if list.Incomplete != "" && !warned {
			env.Err.Printf("%s\n", list.Incomplete)
		}
		req.AfterId, warned = max(req.AfterId, list.LastId), list.Incomplete != ""
		sleep.For(ctx, eventPollInterval)
		var err error
		switch list, err = fetchEvents(ctx, env, c, req); {
		case ctx.Err() != nil:
			return nil // the usual end of --follow
		case errors.Is(err, metasrv.ErrUnauthenticated), errors.Is(err, metasrv.ErrPermissionDenied), errors.Is(err, metasrv.ErrClusterMismatch):
			return err
		case err != nil:
			list = &metasrvpb.ListEventsResponse{Incomplete: "waiting for metasrv, which does not serve the events at present. See why: metactl status"}
		}
	}
}

// streamEvents prints a line for each event, in either format.
func streamEvents(env *ctl.Env, grid *output.Grid, list []*metasrvpb.Event) error {
	if env.Format != output.FormatJSON {
		printEvents(grid, list)
		return env.Out.Err()
	}
	var lines bytes.Buffer
	for _, e := range list {
		encoded, err := output.ToJSON(e)
		if err = cmp.Or(err, json.Compact(&lines, encoded)); err != nil {
			return err
		}
		lines.WriteByte('\n')
	}
	return env.Out.PrintRaw(lines.String())
}

func newEventGrid(w *output.Printer) *output.Grid {
	return output.NewGrid(w, "TIME", "SEVERITY", "KIND", "MESSAGE")
}

func printEvents(g *output.Grid, list []*metasrvpb.Event) {
	for _, e := range list {
		message := e.Message
		if e.Reason != "" {
			message += ". Reason: “" + e.Reason + "”"
		}
		g.Row(output.Date(e.TimeMs), output.EnumName(e.Severity, "EVENT_SEVERITY_"), e.Kind, message)
	}
	g.Flush()
}
