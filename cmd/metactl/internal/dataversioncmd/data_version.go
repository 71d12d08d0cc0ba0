// Package dataversioncmd implements "metactl data-version", which shows and holds the data versions
// of the datanodes' programs.
package dataversioncmd

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/cmd/metactl/internal/ctl"
	"github.com/metasrv/metasrv/cmd/metactl/internal/output"
	"github.com/metasrv/metasrv/cmd/metactl/internal/usage"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// New returns the command "metactl data-version".
func New(env *ctl.Env) *cobra.Command {
	return usage.Group("data-version", "The version with which datanodes log new writes", showCommand(env), holdCommand(env), releaseCommand(env))
}

func showCommand(env *ctl.Env) *cobra.Command {
	return &cobra.Command{
		Use: "show", Args: usage.NoArgs(), Short: "Show each data version, its hold, and the datanodes that keep it from rising",
		Long: `Shows the data version of each cohort: the datanodes with the same shared store and the same label "program". The version rises by
itself when all datanodes of the cohort support a higher one. HIGHEST is the highest version that any of them supports.`,
		Example: "  metactl data-version show",
		RunE: func(cmd *cobra.Command, _ []string) error {
			return env.WithClientTimeout(cmd.Context(), func(ctx context.Context, c *client.Client) error {
				resp, err := c.Cluster().GetDataVersions(ctx, &metasrvpb.GetDataVersionsRequest{})
				if err != nil {
					return err
				}
				list, err := c.ListNodes(ctx, &metasrvpb.ListNodesRequest{Role: metasrvpb.NodeRole_NODE_ROLE_DATANODE})
				if err != nil {
					return err
				}
				return env.PrintResponse(resp, func(w *output.Printer) {
					printCohorts(w, resp)
					for _, cohort := range resp.Cohorts {
						printLackingNodes(w, cohort, list.Nodes)
					}
				})
			})
		},
	}
}

func printCohorts(w *output.Printer, resp *metasrvpb.GetDataVersionsResponse) {
	g := output.NewGrid(w, "STORE", "PROGRAM", "DATANODES", "VERSION", "HELD AT", "HIGHEST")
	for _, c := range resp.Cohorts {
		g.Row(numberOr(c.SharedStoreId, "local"), cmp.Or(c.Program, output.EmptyCell), output.Number(c.Datanodes), output.Number(c.DataVersion),
			numberOr(c.HeldAt, output.EmptyCell), numberOr(c.HighestSupported, output.EmptyCell))
	}
	g.Flush()
	if resp.Paused != "" {
		w.Printf("\nNo version rises: %s\n", resp.Paused)
	}
	for _, c := range resp.Cohorts {
		if len(c.AwaitedNodes) == 0 {
			continue
		}
		w.Printf("\nThe version of %s waits for:\n", describe(c))
		g := output.NewGrid(w, "NODE", "BUILD", "WHY")
		for _, n := range c.AwaitedNodes {
			g.Row(output.Number(n.NodeId), cmp.Or(n.Build, output.EmptyCell), n.Reason)
		}
		g.Flush()
	}
}

// printLackingNodes lists the live datanodes of c that don't support its current version.
func printLackingNodes(w *output.Printer, c *metasrvpb.Cohort, datanodes []*metasrvpb.Node) {
	var ids []string
	for _, n := range datanodes {
		info := n.GetInfo()
		isMember := info.GetSharedStoreId() == c.SharedStoreId && info.GetLabels()["program"] == c.Program
		if isMember && n.State == metasrvpb.NodeState_NODE_STATE_LIVE && !info.GetDataVersions().Contains(c.DataVersion) {
			ids = append(ids, output.Number(n.GetPeer().GetId()))
		}
	}
	if len(ids) > 0 {
		w.Printf("\nAmong %s, these live nodes need a build that supports version %d: %s\n", describe(c), c.DataVersion, strings.Join(ids, ", "))
	}
}

func numberOr[T uint32 | uint64](n T, ifZero string) string {
	if n == 0 {
		return ifZero
	}
	return output.Number(n)
}

// describe returns a phrase such as "the datanodes on local disks".
func describe(c *metasrvpb.Cohort) string {
	text := "the datanodes"
	if c.Program != "" {
		text += " of program " + strconv.Quote(c.Program)
	}
	if c.SharedStoreId == 0 {
		return text + " on local disks"
	}
	return text + " on shared store " + output.Number(c.SharedStoreId)
}

func holdCommand(env *ctl.Env) *cobra.Command {
	cmd := &cobra.Command{
		Use: "hold [VERSION]", Args: usage.Args(cobra.MaximumNArgs(1), "at most one version"),
		Short: "Keep a data version from rising, so that datanodes can return to their previous release",
		Long: `Keeps the data version of a cohort from rising above VERSION, which defaults to its current version. Run it before you upgrade the last
datanode, because a data version never falls. The hold lasts until "metactl data-version release".`,
		Example: "  metactl data-version hold\n  metactl data-version hold 2 --program queue",
	}
	flags := addCohortFlags(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		var version uint64
		if len(args) > 0 {
			var err error
			version, err = strconv.ParseUint(args[0], 10, 32)
			if err != nil || version == 0 {
				return usage.Errorf("%q is not a data version, which is a number from 1", args[0])
			}
		}
		return flags.withCohort(env, func(ctx context.Context, c *client.Client, cohort *metasrvpb.Cohort) error {
			if version != 0 && uint32(version) < cohort.DataVersion {
				return fmt.Errorf("can't hold at version %d: %s use version %d already, and a data version never falls",
					version, describe(cohort), cohort.DataVersion)
			}
			resp, err := c.Cluster().HoldDataVersion(ctx, &metasrvpb.HoldDataVersionRequest{
				SharedStoreId: cohort.SharedStoreId, Program: cohort.Program, DataVersion: uint32(version),
			})
			if err != nil {
				return err
			}
			return env.PrintResponse(resp, func(w *output.Printer) {
				w.Printf("the data version of %s is held at %d\n", describe(cohort), resp.HeldAt)
				if cohort.Datanodes == 0 {
					w.Printf("No such datanode is registered yet.\n")
				} else if highest := cohort.HighestSupported; highest != 0 && resp.HeldAt > highest {
					w.Printf("This holds nothing yet, because no datanode supports a version above %d.\n", highest)
				}
			})
		})
	}
	return cmd
}

func releaseCommand(env *ctl.Env) *cobra.Command {
	cmd := &cobra.Command{
		Use: "release", Args: usage.NoArgs(), Short: "Let a data version rise again",
		Long:    "Removes the hold of a cohort. Once its data version has risen, its datanodes can't return to a release that lacks the new version.",
		Example: "  metactl data-version release\n  metactl data-version release --program queue",
	}
	flags := addCohortFlags(cmd)
	flags.acceptsHeld = true
	cmd.RunE = func(*cobra.Command, []string) error {
		return flags.withCohort(env, func(ctx context.Context, c *client.Client, cohort *metasrvpb.Cohort) error {
			resp, err := c.Cluster().ReleaseDataVersion(ctx, &metasrvpb.ReleaseDataVersionRequest{SharedStoreId: cohort.SharedStoreId, Program: cohort.Program})
			if err != nil {
				return err
			}
			return env.PrintResponse(resp, func(w *output.Printer) {
				if resp.Released {
					w.Printf("the data version of %s may rise again\n", describe(cohort))
				} else {
					w.Printf("the data version of %s was not held\n", describe(cohort))
				}
			})
		})
	}
	return cmd
}

// cohortFlags are the flags with which a command chooses a cohort.
type cohortFlags struct {
	cmd     *cobra.Command
	store   string
	program string
	force   bool
	// acceptsHeld is true if a cohort with a hold needs neither datanodes nor --force.
	acceptsHeld bool
}

func addCohortFlags(cmd *cobra.Command) *cohortFlags {
	f := &cohortFlags{cmd: cmd}
	cmd.Flags().StringVar(&f.store, "store", "", "`ID` of the cohort's shared store, or 'local' for local disks. Needed if there are several")
	cmd.Flags().StringVar(&f.program, "program", "", "`NAME` in the label \"program\" of the cohort, or '' for none. Needed if there are several")
	cmd.Flags().BoolVar(&f.force, "force", false, "accept a cohort without datanodes, although another cohort has some")
	return f
}

// withCohort calls use with the cohort that the flags choose.
func (f *cohortFlags) withCohort(env *ctl.Env, use func(context.Context, *client.Client, *metasrvpb.Cohort) error) error {
	store, err := parseStore(f.store)
	if err != nil {
		return err
	}
	return env.WithClientTimeout(f.cmd.Context(), func(ctx context.Context, c *client.Client) error {
		resp, err := c.Cluster().GetDataVersions(ctx, &metasrvpb.GetDataVersionsRequest{})
		if err != nil {
			return err
		}
		cohort, err := f.choose(resp.Cohorts, store)
		if err != nil {
			return err
		}
		return use(ctx, c, cohort)
	})
}

// parseStore returns the id in the value of --store, or 0 for local disks.
func parseStore(text string) (uint64, error) {
	if text == "" || text == "local" {
		return 0, nil
	}
	id, err := strconv.ParseUint(text, 10, 64)
	if err != nil {
		return 0, usage.Errorf("--store is the id of a shared store or \"local\", not %q", text)
	}
	return id, nil
}

// choose returns the one cohort that matches the flags, and prefers cohorts with datanodes. If none
// matches, the flags name a new cohort. That is probably a typo while another cohort has datanodes.
func (f *cohortFlags) choose(all []*metasrvpb.Cohort, store uint64) (*metasrvpb.Cohort, error) {
	isGiven := f.cmd.Flags().Changed
	matching := slices.DeleteFunc(slices.Clone(all), func(c *metasrvpb.Cohort) bool {
		return isGiven("store") && c.SharedStoreId != store || isGiven("program") && c.Program != f.program
	})
	if populated := withDatanodes(matching); len(populated) > 0 {
		matching = populated
	}
	if len(matching) > 1 {
		return nil, usage.Errorf("%d cohorts match: choose one with --program and --store; see: metactl data-version show", len(matching))
	}
	chosen := &metasrvpb.Cohort{SharedStoreId: store, Program: f.program}
	if len(matching) == 1 {
		chosen = matching[0]
	}
	var others []string
	for _, c := range withDatanodes(all) {
		others = append(others, fmt.Sprintf("--store %s --program %q", numberOr(c.SharedStoreId, "local"), c.Program))
	}
	if chosen.Datanodes > 0 || len(others) == 0 || f.force || f.acceptsHeld && chosen.HeldAt != 0 {
		return chosen, nil
	}
	return nil, fmt.Errorf("none of %s is registered. Choose a cohort that has datanodes (%s), or add --force", describe(chosen), strings.Join(others, ", or "))
}

func withDatanodes(cohorts []*metasrvpb.Cohort) []*metasrvpb.Cohort {
	return slices.DeleteFunc(slices.Clone(cohorts), func(c *metasrvpb.Cohort) bool { return c.Datanodes == 0 })
}
