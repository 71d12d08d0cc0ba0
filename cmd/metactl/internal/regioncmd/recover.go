package regioncmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/cmd/metactl/internal/complete"
	"github.com/metasrv/metasrv/cmd/metactl/internal/ctl"
	"github.com/metasrv/metasrv/cmd/metactl/internal/output"
	"github.com/metasrv/metasrv/cmd/metactl/internal/tablearg"
	"github.com/metasrv/metasrv/cmd/metactl/internal/usage"
	"github.com/metasrv/metasrv/internal/plural"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

const (
	// recoveryBatch is the number of regions that RecoverRegions accepts.
	recoveryBatch = 1000
	// recoveryTimeout replaces the default of --timeout, because a recovery waits for leases, or
	// reads a shared region.
	recoveryTimeout = time.Minute
)

func regionRecoverCommand(env *ctl.Env) *cobra.Command {
	table, filter, req := "", &metasrvpb.ListRegionsRequest{OnlyProblems: true}, &metasrvpb.RecoverRegionsRequest{}
	cmd := &cobra.Command{
		Use:   "recover [REGION...]",
		Short: "Let regions without a complete replica go on with their newest one",
		Long: `Elects the newest surviving replica of regions whose in-sync replicas are all down, missing, or on old disk images. The writes
that it lacks are lost for good: a replica that returns with them is overwritten. Other regions are left alone.
With --recreate-empty, a region without any surviving replica goes on without its rows.

A region on shared storage that can't be opened keeps the writes before its first missing or damaged object, and loses all later ones.
If you have a copy of that object, put it back instead.

Name the regions, or select them with --table and --node. Without --accept-data-loss, the command only shows what would be lost.
First make sure that the missing datanodes have stopped: a node that is only cut off may still accept writes, which are lost too.`,
		Example: "  metactl region recover --node 3\n  metactl region recover 1024/0 --accept-data-loss", ValidArgsFunction: complete.Regions(env),
		RunE: func(cmd *cobra.Command, args []string) error {
			if selects := table != "" || filter.NodeId != 0; selects == (len(args) > 0) {
				return usage.Errorf("either name regions, or select them with --table or --node")
			}
			var err error
			if req.RegionIds, err = parseRegionIDs(args); err != nil {
				return err
			}
			if cmd.Flags().Changed("table") {
				name, err := tablearg.Parse(env, table)
				if err != nil {
					return err
				}
				filter.TableName = tablearg.ToProto(name)
			}
			if !cmd.Flags().Changed("timeout") {
				env.Timeout = max(env.Timeout, recoveryTimeout)
			}
			all := &metasrvpb.RecoverRegionsResponse{}
			err = env.WithClient(cmd.Context(), func(ctx context.Context, c *client.Client) (err error) {
				if cmd.Flags().Changed("node") {
					err = checkNodeExists(ctx, env, c, filter.NodeId)
				}
				if err == nil && len(args) == 0 {
					req.RegionIds, err = regionIDs(ctx, env, c, filter)
				}
				if err == nil {
					all, err = recoverRegions(ctx, env, c, req)
				}
				return err
			})
			return showRecoveries(env, all, err)
		},
	}
	cmd.Flags().StringVar(&table, "table", "", "`NAME` the regions of this table")
	cmd.Flags().Uint64Var(&filter.NodeId, "node", 0, "`ID` the regions with a replica on this node")
	cmd.Flags().BoolVar(&req.AcceptDataLoss, "accept-data-loss", false, "elect the replicas, and give up the writes that they lack")
	cmd.Flags().BoolVar(&req.RecreateEmpty, "recreate-empty", false, "give a region without any survivor an empty replica")
	return cmd
}

// regionIDs returns the regions of all pages of a list.
func regionIDs(ctx context.Context, env *ctl.Env, c *client.Client, req *metasrvpb.ListRegionsRequest) (ids []uint64, err error) {
	for {
		req.Limit = ctl.PageLimit(req.PageToken)
		page, err := ctl.Call(ctx, env, c.Cluster().ListRegions, req)
		for _, r := range page.GetRegions() {
			ids = append(ids, r.GetRegionId())
		}
		if req.PageToken = page.GetNextPageToken(); req.PageToken == "" {
			return ids, err
		}
	}
}

// recoverRegions sends req in batches. It returns the finished batches even if a later one fails.
func recoverRegions(ctx context.Context, env *ctl.Env, c *client.Client, req *metasrvpb.RecoverRegionsRequest) (*metasrvpb.RecoverRegionsResponse, error) {
	all := &metasrvpb.RecoverRegionsResponse{}
	for ids := range slices.Chunk(req.RegionIds, recoveryBatch) {
		resp, err := ctl.Call(ctx, env, c.Cluster().RecoverRegions, &metasrvpb.RecoverRegionsRequest{
			RegionIds: ids, AcceptDataLoss: req.AcceptDataLoss, RecreateEmpty: req.RecreateEmpty,
		})
		if err != nil {
			return all, err
		}
		all.Header, all.Regions = resp.Header, append(all.Regions, resp.Regions...)
	}
	return all, nil
}

// showRecoveries prints the result of recoverRegions, and returns an error if it is incomplete.
func showRecoveries(env *ctl.Env, all *metasrvpb.RecoverRegionsResponse, failed error) error {
	if failed != nil && len(all.Regions) == 0 {
		return failed
	}
	if failed == nil && slices.ContainsFunc(all.Regions, func(r *metasrvpb.RegionRecovery) bool { return r.Refusal != "" }) {
		failed = errors.New("not all regions can be recovered")
	}
	return cmp.Or(env.PrintResponse(all, func(w *output.Printer) { printRecoveries(w, all.Regions) }), failed)
}

func printRecoveries(w *output.Printer, regions []*metasrvpb.RegionRecovery) {
	var elected, shared, refused []*metasrvpb.RegionRecovery
	for _, r := range regions {
		switch {
		case r.Refusal != "":
			refused = append(refused, r)
		case r.NotNeeded:
		case r.NodeId == 0:
			shared = append(shared, r)
		default:
			elected = append(elected, r)
		}
	}
	if len(elected) > 0 {
		printSurvivors(w, elected)
	}
	if len(elected) > 0 && len(shared) > 0 {
		w.Printf("\n")
	}
	if len(shared) > 0 {
		printSharedRecoveries(w, shared)
	}
	if len(elected)+len(shared)+len(refused) == 0 {
		w.Printf("no region needs a recovery. One with a complete replica may still wait for its failover: metactl region list --problem\n")
	}
	for _, r := range refused {
		w.Printf("Region %s can't be recovered: %s\n", metasrv.RegionID(r.RegionId), r.Refusal)
	}
}

// printSharedRecoveries prints what regions on shared storage keep.
func printSharedRecoveries(w *output.Printer, regions []*metasrvpb.RegionRecovery) {
	g := output.NewGrid(w, "REGION", "KEPT WRITES", "LOST WRITES")
	for _, r := range regions {
		lost := "all from the first missing or damaged object on"
		switch {
		case r.Empty:
			lost = "all"
		case r.LostWrites > 0:
			lost = fmt.Sprintf("%d or more", r.LostWrites)
		}
		g.Row(metasrv.RegionID(r.RegionId).String(), strconv.FormatUint(r.KeptWrites, 10), lost)
	}
	g.Flush()
	if regions[0].Recovered {
		w.Printf("\nThese regions have given up the lost writes, and are being opened.\n")
	} else {
		w.Printf("\nNothing was changed. One write may have many rows. To lose none, put the objects back: metactl region get %s\n"+
			"If they are gone for good, add --accept-data-loss.\n", metasrv.RegionID(regions[0].RegionId))
	}
}

func printSurvivors(w *output.Printer, regions []*metasrvpb.RegionRecovery) {
	g := output.NewGrid(w, "REGION", "SURVIVOR", "KEPT WRITES", "LOST WRITES", "MISSING NODES")
	for _, r := range regions {
		var missing []string
		for _, node := range r.MissingNodeIds {
			missing = append(missing, strconv.FormatUint(node, 10))
		}
		survivor, lost := fmt.Sprintf("node %d", r.NodeId), fmt.Sprintf("%d or more", r.LostWrites)
		switch {
		case r.Empty:
			survivor = "none (empty on " + survivor + ")"
			lost = "all"
		case r.GetLossUnknown():
			lost = "unknown"
		}
		g.Row(metasrv.RegionID(r.RegionId).String(), survivor, strconv.FormatUint(r.KeptWrites, 10), lost, cmp.Or(strings.Join(missing, ","), "-"))
	}
	g.Flush()
	printReturningWrites(w, regions)
	if regions[0].Recovered {
		w.Printf("\nThese replicas are elected. Writes go on once enough others have caught up for the minimum of their table.\n")
	} else {
		w.Printf("\nNothing was changed. One write may have many rows.\n" +
			"If all newer disks and all missing nodes are gone for good, add --accept-data-loss.\n")
	}
	if slices.ContainsFunc(regions, func(r *metasrvpb.RegionRecovery) bool { return len(r.MissingNodeIds) > 0 }) {
		w.Printf("Make sure that the missing nodes have stopped. A node that is only cut off may still accept writes, which are lost too.\n")
	}
}

// printReturningWrites names the survivors that have writes which an earlier recovery has given up.
func printReturningWrites(w *output.Printer, regions []*metasrvpb.RegionRecovery) {
	for _, r := range regions {
		if r.GetReturningWrites() == 0 {
			continue
		}
		verb := "would bring"
		if r.Recovered {
			verb = "brings"
		}
		w.Printf("\nIn region %s, node %d %s back up to %s that an earlier recovery has given up.\n",
			metasrv.RegionID(r.RegionId), r.NodeId, verb, plural.Count(r.GetReturningWrites(), "write"))
	}
}
