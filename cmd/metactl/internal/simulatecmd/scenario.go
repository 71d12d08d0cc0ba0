package simulatecmd

import (
	"compress/gzip"
	"context"
	"errors"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/cmd/metactl/internal/ctl"
	"github.com/metasrv/metasrv/cmd/metactl/internal/usage"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/scheduler/simulate"
)

// NewScenario returns the command "metactl scenario".
func NewScenario(env *ctl.Env) *cobra.Command {
	return usage.Group("scenario", "Scenarios of load for metactl simulate", &cobra.Command{
		Use: "record [FILE]", Short: "Write the cluster's own load history as a scenario",
		Long: `Writes the nodes, the regions and their load in the last days as a scenario. metactl simulate then shows what a policy
would have made of it. A FILE that ends with .gz is gzipped. Without FILE, the scenario goes to the standard output.

The last day is played, and the policy knows the days before it. Loads and capacities are in read units, as the scheduler
computes them. The scenario has the labels of the nodes and the placement rules, but no names of tables and no addresses.`,
		Example: `  metactl scenario record own.json.gz
  metactl simulate own.json.gz`,
		Args: usage.Args(cobra.MaximumNArgs(1), "at most one FILE"),
		RunE: func(cmd *cobra.Command, args []string) error {
			return env.WithClient(cmd.Context(), func(ctx context.Context, c *client.Client) error {
				record := func(w io.Writer) error { return recordScenario(ctx, env, c, w) }
				switch {
				case len(args) == 0:
					return record(env.Out.Writer())
				case strings.HasSuffix(args[0], ".gz"):
					return writeFile(args[0], func(w io.Writer) error {
						z := gzip.NewWriter(w)
						return errors.Join(record(z), z.Close())
					})
				}
				return writeFile(args[0], record)
			})
		},
	})
}

// scenarioPageSize is the page size of the list requests of "scenario record".
const scenarioPageSize = 1000

// recordScenario writes the cluster's nodes, regions and load history to w as a simulation
// scenario.
func recordScenario(ctx context.Context, env *ctl.Env, c *client.Client, w io.Writer) error {
	nodes, err := fetchScenarioNodes(ctx, env, c)
	if err != nil {
		return err
	}
	rules, err := fetchScenarioRules(ctx, env, c)
	if err != nil {
		return err
	}
	positions := nodes.Positions()
	loads := &regionLoadIterator{fetch: func(token string) (*metasrvpb.ListLoadsResponse, error) {
		return ctl.Call(ctx, env, c.Cluster().ListLoads, &metasrvpb.ListLoadsRequest{Header: env.ReadHeader(), Limit: scenarioPageSize, PageToken: token})
	}}
	recorder := simulate.NewRecorder(w, len(positions))
	for token, first := "", true; first || token != ""; first = false {
		req := &metasrvpb.ListRegionsRequest{Header: env.ReadHeader(), Limit: scenarioPageSize, PageToken: token}
		page, err := ctl.Call(ctx, env, c.Cluster().ListRegions, req)
		if err != nil {
			return err
		}
		for _, r := range page.Regions {
			history := toRegionHistory(r, positions)
			if len(history.Replicas) == 0 {
				continue
			}
			known, err := loads.get(r.RegionId)
			if err != nil {
				return err
			}
			history.Start, history.Step, history.Length = known.GetStartMs()/1000, int64(known.GetStepMs()/1000), int64(known.GetLengthMs()/1000)
			history.Read, history.Write = known.GetRcusPerSecond(), nodes.WritesToReadUnits(known.GetWcusPerSecond())
			recorder.Add(history)
			rules.Add(history.Table, r.TableName)
		}
		token = page.NextPageToken
	}
	return recorder.Finish(simulate.RecordedCluster{Name: "recorded " + time.Now().UTC().Format(time.DateOnly), Nodes: nodes.Nodes(), Rules: rules.Rules()})
}

// fetchScenarioNodes fetches the datanodes and their load history for a scenario.
func fetchScenarioNodes(ctx context.Context, env *ctl.Env, c *client.Client) (*simulate.RecordedNodes, error) {
	listed, err := ctl.WithTimeout(ctx, env.Timeout, func(ctx context.Context) (*metasrvpb.ListNodesResponse, error) {
		return c.ListNodes(ctx, &metasrvpb.ListNodesRequest{Header: env.ReadHeader(), Role: metasrvpb.NodeRole_NODE_ROLE_DATANODE})
	})
	if err != nil {
		return nil, err
	}
	return simulate.RecordNodes(listed.Nodes, func(node uint64) ([]*metasrvpb.LoadInterval, error) {
		req := &metasrvpb.GetLoadRequest{Header: env.ReadHeader(), Subject: &metasrvpb.GetLoadRequest_NodeId{NodeId: node}}
		history, err := ctl.Call(ctx, env, c.Cluster().GetLoad, req)
		return history.GetMinutes(), err
	})
}

// fetchScenarioRules fetches the placement rules. It returns no rules if the cluster is too old to
// support the Scheduler service.
func fetchScenarioRules(ctx context.Context, env *ctl.Env, c *client.Client) (*simulate.RecordedRules, error) {
	resp, err := ctl.Call(ctx, env, c.Scheduler().GetScheduler, &metasrvpb.GetSchedulerRequest{Header: env.ReadHeader()})
	if err != nil && !errors.Is(err, metasrv.ErrClusterVersion) && status.Code(err) != codes.Unimplemented {
		return nil, err
	}
	return simulate.RecordRules(resp.GetSettings().GetRules()), nil
}

// toRegionHistory converts r to a RegionHistory without load data. positions maps node ids to their
// indexes in the scenario.
func toRegionHistory(r *metasrvpb.RegionInfo, positions map[uint64]int) simulate.RegionHistory {
	var history simulate.RegionHistory
	history.Table = int(metasrv.RegionID(r.RegionId).Table())
	for _, replica := range r.Replicas {
		node, known := positions[replica.GetPeer().GetId()]
		if !known {
			continue
		}
		history.MB = max(history.MB, float64(replica.GetStat().GetApproximateSize())/1e6)
		history.Replicas = append(history.Replicas, node)
		if last := len(history.Replicas) - 1; replica.Role == metasrvpb.ReplicaRole_REPLICA_ROLE_LEADER {
			history.Replicas[0], history.Replicas[last] = history.Replicas[last], history.Replicas[0]
		} else if replica.GetStat().GetRcus() > 0 {
			history.FollowerReads = true
		}
	}
	return history
}

// regionLoadIterator iterates over the paginated ListLoads results in region id order.
type regionLoadIterator struct {
	fetch    func(token string) (*metasrvpb.ListLoadsResponse, error)
	buffered []*metasrvpb.RegionLoads
	token    string
	started  bool
}

// get returns the load history of region, or nil if there is none. Call it with increasing region
// ids.
func (p *regionLoadIterator) get(region uint64) (*metasrvpb.RegionLoads, error) {
	for {
		for len(p.buffered) > 0 && p.buffered[0].RegionId < region {
			p.buffered = p.buffered[1:]
		}
		switch {
		case len(p.buffered) > 0 && p.buffered[0].RegionId == region:
			return p.buffered[0], nil
		case len(p.buffered) > 0, p.started && p.token == "":
			return nil, nil
		}
		page, err := p.fetch(p.token)
		if err != nil {
			return nil, err
		}
		p.buffered, p.token, p.started = page.Regions, page.NextPageToken, true
	}
}
