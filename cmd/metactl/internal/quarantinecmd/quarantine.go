// Package quarantinecmd implements "metactl quarantine", which shows and ends the quarantine after
// a restore.
package quarantinecmd

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/cmd/metactl/internal/ctl"
	"github.com/metasrv/metasrv/cmd/metactl/internal/describe"
	"github.com/metasrv/metasrv/cmd/metactl/internal/output"
	"github.com/metasrv/metasrv/cmd/metactl/internal/parse"
	"github.com/metasrv/metasrv/cmd/metactl/internal/usage"
	"github.com/metasrv/metasrv/internal/plural"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// New returns the command "metactl quarantine".
func New(env *ctl.Env) *cobra.Command {
	show := &cobra.Command{
		Use: "show", Args: usage.NoArgs(), Short: "Show what became of each table after a restore, and what waits",
		Example: "  metactl quarantine show",
		RunE: func(cmd *cobra.Command, _ []string) error {
			extendTimeout(env, cmd)
			return env.WithClient(cmd.Context(), func(ctx context.Context, c *client.Client) error { return showQuarantine(ctx, env, c) })
		},
	}
	return usage.Group("quarantine", "A restored or recovered state, before somebody confirms it", show, endQuarantineCommand(env))
}

// extendTimeout raises the timeout to one minute, unless --timeout is set. Quarantine requests can
// be slow, because they examine every region that still lacks a leader.
func extendTimeout(env *ctl.Env, cmd *cobra.Command) {
	if !cmd.Flags().Changed("timeout") {
		env.Timeout = max(env.Timeout, time.Minute)
	}
}

func endQuarantineCommand(env *ctl.Env) *cobra.Command {
	req := &metasrvpb.EndQuarantineRequest{}
	var tables []string
	cmd := &cobra.Command{
		Use: "end CLUSTER-ID", Args: usage.Args(cobra.ExactArgs(1), "the id of the cluster, as quarantine show prints it"),
		Short: "Confirm a restored state, so that failover and repairs go on",
		Long: `Confirms the state of a cluster that was restored or recovered. From then on, failover, repairs and moves go on, and datanodes drop
replicas that were removed from their regions. No row is lost by that: regions go on waiting for replicas that may be newer, and
datanodes keep the replicas of unknown tables.

--accept-data-loss ends the waiting, also after the quarantine. The newest reported replica of each region then leads, and the
replicas of unknown tables are dropped. That can't be undone or interrupted, so look at "metactl quarantine show" first.`,
		Example: "  metactl quarantine end 4830896148323016013",
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			if req.ClusterId, err = parse.PositiveID("cluster", args[0]); err != nil {
				return err
			}
			if len(tables) > 0 && !req.AcceptDataLoss {
				return usage.Errorf("--table needs --accept-data-loss")
			}
			for _, table := range tables {
				id, err := strconv.ParseUint(table, 10, 32)
				if err != nil {
					return usage.Errorf("--table %q is not the id of a table; see: metactl quarantine show", table)
				}
				req.TableIds = append(req.TableIds, id)
			}
			if req.AcceptDataLoss {
				extendTimeout(env, cmd)
			}
			return ctl.PrintRPC(cmd.Context(), env, metasrvpb.NewMaintenanceClient, metasrvpb.MaintenanceClient.EndQuarantine, req,
				func(w *output.Printer, resp *metasrvpb.EndQuarantineResponse) {
					w.Printf("the state of cluster %d is confirmed\n", req.ClusterId)
					if left := pendingRestoreSummary(resp.Report); left != "" {
						w.Printf("%s. See: metactl quarantine show\n", left)
					}
				})
		},
	}
	cmd.Flags().BoolVar(&req.AcceptDataLoss, "accept-data-loss", false, "go on without replicas that may be newer, and drop the replicas of unknown tables")
	cmd.Flags().StringSliceVar(&tables, "table", nil, "`ID` with --accept-data-loss: only for this table. May be repeated")
	return cmd
}

// pendingRestoreSummary summarizes the regions, groups and tables that a restore has not recovered
// yet, or returns "".
func pendingRestoreSummary(r *metasrvpb.RestoreReport) string {
	var parts []string
	if n := r.GetWaitingRegions(); n > 0 {
		parts = append(parts, plural.Count(n, "region")+" without a leader")
	}
	if n := len(r.GetWaitingGroups()); n > 0 {
		parts = append(parts, plural.Count(n, "group")+" without a writer")
	}
	if n := len(r.GetWaitingStores()); n > 0 {
		parts = append(parts, plural.Count(n, "shared store")+" with unknown tables")
	}
	if n := r.GetOrphanedTables(); n > 0 {
		parts = append(parts, plural.Count(n, "unknown table"))
	}
	if len(parts) == 0 {
		return ""
	}
	return "Still waiting: " + strings.Join(parts, ", ")
}

func showQuarantine(ctx context.Context, env *ctl.Env, c *client.Client) error {
	var silent []uint64
	dropped := uint64(0)
	return ctl.PrintPagedList(ctx, env, output.PagedList[*metasrvpb.QuarantineResponse]{
		Fetch: func(ctx context.Context, token string) (*metasrvpb.QuarantineResponse, error) {
			page, err := c.Maintenance().Quarantine(ctx, &metasrvpb.QuarantineRequest{Limit: ctl.PageLimit(token), PageToken: token})
			if err != nil {
				return nil, err
			}
			silent = append(silent, page.SilentNodes...)
			page.SilentNodes = silent // accumulate across pages
			if !page.Quarantined && env.Format != output.FormatJSON {
				page.Unknown = nil // these replicas are being dropped
			}
			return page, nil
		},
		Header:  printQuarantineState,
		Columns: func(*metasrvpb.QuarantineResponse) []string { return []string{"NODE", "REGION", "REPLICA", "WHY"} },
		Rows: func(g *output.Grid, page *metasrvpb.QuarantineResponse) {
			for _, u := range page.Unknown {
				g.Row(output.Number(u.NodeId), metasrv.RegionID(u.RegionId).String(), output.Number(u.ReplicaId), u.Reason)
				if !u.Kept {
					dropped++
				}
			}
		},
		Footer: func(w *output.Printer, last *metasrvpb.QuarantineResponse) {
			cluster := last.Header.GetClusterId()
			printRestoredTables(w, last.Report)
			if n := last.GetRestoredTokens(); n > 0 {
				w.Printf("\nNo admin has confirmed %s, which may have been revoked after the backup. See: metactl token confirm --help\n",
					plural.Count(n, "restored token"))
			}
			if last.Quarantined {
				printReportingNodes(w, last.Report)
			}
			if last.Quarantined || pendingRestoreSummary(last.Report) != "" {
				printSilentNodes(w, silent, last.Report.GetUnregisteredNodes())
			}
			if last.Quarantined {
				w.Printf("\nReplicas to drop after the confirmation: %s\n", output.Number(dropped))
				w.Printf("\nConfirm it with: metactl quarantine end %d\n", cluster)
			}
			printDataLossHint(w, cluster, last.Report)
		},
	})
}

// printDataLossHint prints the "quarantine end --accept-data-loss" command as a hint, if any
// table or group still waits for missing datanodes.
func printDataLossHint(w *output.Printer, cluster uint64, r *metasrvpb.RestoreReport) {
	const advice = "\nReports can take some seconds. If all datanodes run, look again.\n" +
		"Start the datanodes that are missing. If they are only cut off, they may still accept writes.\n" +
		"Only if they are lost for good: metactl quarantine end %d --accept-data-loss"
	switch tables := slices.ContainsFunc(r.GetTables(), func(t *metasrvpb.RestoredTable) bool { return t.WouldLose != "" }); {
	case tables && len(r.GetWaitingGroups()) > 0:
		w.Printf(advice+" --table ID\nTo resume groups, omit --table. The command then accepts the loss for all tables and groups.\n", cluster)
	case tables:
		w.Printf(advice+" --table ID\n", cluster)
	case len(r.GetWaitingGroups()) > 0:
		w.Printf(advice+"\n", cluster)
	}
}

// printReportingNodes prints how many datanodes have reported their replicas. r is nil if an
// earlier release performed the restore.
func printReportingNodes(w *output.Printer, r *metasrvpb.RestoreReport) {
	switch n := r.GetReportedNodes(); {
	case r == nil:
	case n == 0:
		w.Printf("\nNo datanode has reported yet. If that lasts, compare the id of the cluster and the addresses of the members with those that they know.\n")
	default:
		w.Printf("\nThis is from the reports of %s. Is one missing? "+
			"metasrv can't know a datanode that was added after the backup, until it runs.\n", plural.Count(n, "datanode"))
	}
}

// printSilentNodes prints the datanodes that have sent no heartbeat since the restore. Datanodes
// added after the backup are listed separately.
func printSilentNodes(w *output.Printer, registered, later []uint64) {
	if len(registered) > 0 {
		w.Printf("\nNo heartbeat yet from datanodes %v. Their replicas are not in this list.\n", registered)
		w.Printf("If one was removed after the backup, remove it again once the state is confirmed: metactl node remove ID --force --accept-data-loss\n")
	}
	if len(later) > 0 {
		w.Printf("\nDatanodes %v were added after the backup, and have not registered again. Start them.\n", later)
	}
}

func printQuarantineState(w *output.Printer, resp *metasrvpb.QuarantineResponse) {
	if !resp.Quarantined {
		w.Printf("cluster %d is not in quarantine\n", resp.Header.GetClusterId())
		return
	}
	w.Printf("cluster %d is in quarantine. It was %s on %s, and nobody has confirmed its state yet.\nUntil then, no replica is dropped.\n",
		resp.Header.GetClusterId(), resp.Origin, output.Date(resp.SinceMs))
}

// printRestoredTables prints the restore outcome of each table.
func printRestoredTables(w *output.Printer, r *metasrvpb.RestoreReport) {
	if len(r.GetTables()) > 0 {
		w.Printf("\n")
		g := output.NewGrid(w, "ID", "TABLE", "STATE", "DETAILS")
		for _, t := range r.Tables {
			name := "-"
			if t.TableName != nil {
				name = describe.TableName(t.TableName)
			}
			g.Row(output.Number(t.TableId), name, strings.ToLower(strings.TrimPrefix(t.State.String(), "RESTORED_TABLE_STATE_")), restoredTableDetails(t))
		}
		g.Flush()
	}
	if n := r.GetOmittedTables(); n > 0 {
		w.Printf("%s not listed. All waiting regions: metactl region list --problem\n", plural.Count(n, "more table"))
	}
	for _, group := range r.GetWaitingGroups() {
		w.Printf("\n%s\n", group)
	}
	for _, store := range r.GetWaitingStores() {
		w.Printf("\nTables may still be missing. metasrv waits for %s.\n", store)
	}
}

// restoredTableDetails returns the DETAILS column for a restored table: recovered replicas,
// leaderless regions and potential data loss.
func restoredTableDetails(t *metasrvpb.RestoredTable) string {
	var parts []string
	add := func(applies bool, format string, args ...any) {
		if applies {
			parts = append(parts, fmt.Sprintf(format, args...))
		}
	}
	add(t.State == metasrvpb.RestoredTableState_RESTORED_TABLE_STATE_DROPPED, "no datanode has it, so it was dropped after the backup")
	add(t.CreatedLater, "created after the backup")
	add(t.WantedName != nil, "its name %s was taken", t.WantedName.GetTableName())
	add(t.ChangedRegions > 0 && !t.CreatedLater, "%d of %s changed since the backup", t.ChangedRegions, plural.Count(t.Regions, "region"))
	add(t.AdoptedReplicas > 0, "%s adopted", plural.Count(t.AdoptedReplicas, "replica"))
	add(t.ForcedRegions > 0, "data loss accepted for %s", plural.Count(t.ForcedRegions, "region"))
	add(t.WaitingRegions > 0, "%d of %s without a leader", t.WaitingRegions, plural.Count(t.Regions, "region"))
	add(t.WaitsFor != "", "waits for %s", t.WaitsFor)
	add(t.WouldLose != "", "--accept-data-loss may lose %s", t.WouldLose)
	if len(parts) == 0 {
		return "-"
	}
	return strings.Join(parts, "; ")
}
