// Package topcmd implements "metactl top", which shows the busiest nodes and regions.
package topcmd

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/cmd/internal/cli"
	"github.com/metasrv/metasrv/cmd/metactl/internal/ctl"
	"github.com/metasrv/metasrv/cmd/metactl/internal/describe"
	"github.com/metasrv/metasrv/cmd/metactl/internal/failure"
	"github.com/metasrv/metasrv/cmd/metactl/internal/output"
	"github.com/metasrv/metasrv/cmd/metactl/internal/usage"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

const (
	// minTopInterval is the shortest refresh interval of "metactl top". It limits the load on the
	// cluster.
	minTopInterval = 200 * time.Millisecond
	// maxRankedRegions limits the regions that "metactl top" fetches. In a larger cluster, it ranks
	// only the regions of one node.
	maxRankedRegions = 20_000
	// maxHotRegions is the largest count that Cluster.GetTopLoad accepts.
	maxHotRegions = 100
)

// topOptions holds the flags of "metactl top".
type topOptions struct {
	sort     string
	rows     int
	interval time.Duration
	once     bool
	node     uint64
}

// New returns the command "metactl top".
func New(env *ctl.Env) *cobra.Command {
	o := topOptions{sort: topSortKeys[0], rows: 10, interval: 2 * time.Second}
	cmd := &cobra.Command{
		Use: "top", Args: usage.NoArgs(),
		Short: "Watch the load of nodes and the hottest regions",
		Long: `Shows the nodes with their load, and the hottest regions. It refreshes the output until Ctrl-C. In scripts, use --once.

` + describe.UnitsHelp + `

Nodes show their latest heartbeat. The 100 hottest regions show a moving average over the last minutes, in which CPU time counts
as reads. Other regions show the latest heartbeat of their leader.

In a cluster with more than ` + fmt.Sprint(maxRankedRegions) + ` regions, only the regions of one node are ranked: the busiest one, or --node.`,
		Example: `  metactl top
  metactl top --sort writes -n 5 --interval 1s
  metactl top --once -o json`,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := o.validate(); err != nil {
				return err
			}
			return runTop(cmd.Context(), env, o)
		},
	}
	flags := cmd.Flags()
	flags.StringVar(&o.sort, "sort", o.sort, "`KEY` sort order: "+strings.Join(topSortKeys, ", "))
	flags.IntVarP(&o.rows, "rows", "n", o.rows, "`N` maximum number of nodes and regions to show")
	flags.DurationVar(&o.interval, "interval", o.interval, "`DURATION` time between refreshes, at least "+minTopInterval.String())
	flags.BoolVar(&o.once, "once", false, "show the load once, and end")
	flags.Uint64Var(&o.node, "node", 0, "`ID` only regions with a replica on this node")
	// Ignore the error, which only occurs for an undefined flag.
	_ = cmd.RegisterFlagCompletionFunc("sort", cobra.FixedCompletions(topSortKeys, cobra.ShellCompDirectiveNoFileComp))
	return cmd
}

func (o topOptions) validate() error {
	switch {
	case !slices.Contains(topSortKeys, o.sort):
		return usage.Errorf("--sort is %q; it can be %s", o.sort, strings.Join(topSortKeys, ", "))
	case o.rows < 1:
		return usage.Errorf("--rows is %d; it must be above zero", o.rows)
	case o.interval < minTopInterval:
		return usage.Errorf("--interval is %v; it must be at least %v", o.interval, minTopInterval)
	}
	return nil
}

// runTop runs "metactl top". It refreshes the display until ctx is cancelled, and then returns nil.
func runTop(ctx context.Context, env *ctl.Env, o topOptions) error {
	// If the first request fails, the command fails. Later failures are only shown, because they
	// may be temporary.
	var load *topSnapshot
	if err := env.WithClientTimeout(ctx, func(ctx context.Context, c *client.Client) (err error) {
		load, err = fetchTopSnapshot(ctx, env, c, o)
		return err
	}); err != nil || o.once {
		if err != nil {
			return err
		}
		return showTop(env, load, o)
	}
	c, err := env.NewClient()
	if err != nil {
		return err
	}
	defer c.Close()
	end, err := enterAltScreen(env)
	if err != nil {
		return err
	}
	defer end()
	ticker := time.NewTicker(o.interval)
	defer ticker.Stop()
	for {
		if err := showTop(env, load, o); err != nil {
			return err
		}
		select {
		case <-ctx.Done():
			return nil
		case <-ticker.C:
		}
		fetched, err := refreshTopSnapshot(ctx, env, c, o)
		switch {
		case ctx.Err() != nil:
			return nil
		case err != nil:
			load.refreshError = strings.SplitN(string(failure.Explain(ctx, env, err)), "\n", 2)[0]
		default:
			load = fetched
		}
	}
}

// refreshTopSnapshot fetches the data for one refresh, within env.Timeout.
func refreshTopSnapshot(ctx context.Context, env *ctl.Env, c *client.Client, o topOptions) (*topSnapshot, error) {
	ctx, cancel := context.WithTimeout(ctx, env.Timeout)
	defer cancel()
	return fetchTopSnapshot(ctx, env, c, o)
}

// topSnapshot holds the cluster data for one refresh of "metactl top".
type topSnapshot struct {
	stats   *metasrvpb.StatsResponse
	nodes   *metasrvpb.ListNodesResponse
	regions *metasrvpb.ListRegionsResponse
	// hot has the recent load of the hottest regions, by region id.
	hot map[uint64]*metasrvpb.RankedLoad
	// node limits the listed regions to one node. 0 means all regions.
	node uint64
	// stale is true if the data comes from --stale reads.
	stale bool
	// refreshError is the error message of the last refresh, or "" if it succeeded.
	refreshError string
}

func fetchTopSnapshot(ctx context.Context, env *ctl.Env, c *client.Client, o topOptions) (*topSnapshot, error) {
	l := &topSnapshot{node: o.node, stale: env.Stale}
	var err error
	if l.stats, err = c.Cluster().Stats(ctx, &metasrvpb.StatsRequest{Header: env.ReadHeader()}); err != nil {
		return nil, err
	}
	if l.nodes, err = c.ListNodes(ctx, &metasrvpb.ListNodesRequest{Header: env.ReadHeader()}); err != nil {
		return nil, err
	}
	if busiest := rankNodes(l.nodes.GetNodes(), topSortKeys[0]); l.node == 0 && l.stats.GetRegions() > maxRankedRegions && len(busiest) > 0 {
		l.node = busiest[0].GetPeer().GetId()
	}
	l.regions, err = c.ListRegions(ctx, &metasrvpb.ListRegionsRequest{Header: env.ReadHeader(), NodeId: l.node})
	if err == nil && !env.Stale {
		l.hot = fetchHotRegions(ctx, c, l.node, o.sort)
	}
	return l, err
}

// fetchHotRegions returns the hottest regions of a node, or of the cluster if node is 0.
func fetchHotRegions(ctx context.Context, c *client.Client, node uint64, sortKey string) map[uint64]*metasrvpb.RankedLoad {
	metric := metasrvpb.LoadMetric_value["LOAD_METRIC_"+strings.ToUpper(sortKey)]
	req := &metasrvpb.GetTopLoadRequest{Count: maxHotRegions, Metric: metasrvpb.LoadMetric(metric)}
	if node != 0 {
		req.Filter = &metasrvpb.GetTopLoadRequest_NodeId{NodeId: node}
	}
	// Earlier releases lack the RPC. All regions then show their latest heartbeat.
	resp, _ := c.Cluster().GetTopLoad(ctx, req)
	hot := map[uint64]*metasrvpb.RankedLoad{}
	for _, r := range resp.GetRegions() {
		hot[r.GetRegionId()] = r
	}
	return hot
}

// showTop prints l as JSON or text. On a terminal it redraws the screen; otherwise it appends to
// the output.
func showTop(env *ctl.Env, l *topSnapshot, o topOptions) error {
	if env.Format == output.FormatJSON {
		return printTopJSON(env, l, o)
	}
	width, height, terminal := screenSize(env, o)
	frame := l.renderFrame(o, height)
	for i, line := range frame {
		frame[i] = cli.Sanitize(line)
	}
	if !terminal {
		if !o.once {
			frame = append(frame, "")
		}
		return env.Out.PrintRaw(strings.Join(frame, "\n") + "\n")
	}
	return env.Out.PrintRaw(redrawSequence(frame, width, height))
}

// printTopJSON prints the stats and the top-ranked nodes and regions as JSON.
func printTopJSON(env *ctl.Env, l *topSnapshot, o topOptions) error {
	nodes := rankNodes(l.nodes.GetNodes(), o.sort)
	regions := l.rankRegions(o.sort)
	l.nodes.Nodes = nodes[:min(len(nodes), o.rows)]
	l.regions.Regions = regions[:min(len(regions), o.rows)]
	all := map[string]any{}
	var err error
	for name, m := range map[string]proto.Message{"stats": l.stats, "nodes": l.nodes, "regions": l.regions} {
		if all[name], err = output.ToJSON(m); err != nil {
			return err
		}
	}
	return output.WriteJSON(env.Out, all)
}
