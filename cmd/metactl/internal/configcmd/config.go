// Package configcmd implements "metactl config" and "metactl maintenance", which show and change
// the settings of a cluster.
package configcmd

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/metasrv/metasrv/cmd/internal/cli"
	"github.com/metasrv/metasrv/cmd/metactl/internal/ctl"
	"github.com/metasrv/metasrv/cmd/metactl/internal/output"
	"github.com/metasrv/metasrv/cmd/metactl/internal/parse"
	"github.com/metasrv/metasrv/cmd/metactl/internal/usage"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// clusterSetting describes a cluster setting that "metactl config set" can change.
type clusterSetting struct {
	name string
	// request parses value, and returns the ConfigureRequest and the value formatted for display.
	// It returns a usage error for an invalid value.
	request func(value string) (*metasrvpb.ConfigureRequest, string, error)
}

var clusterSettings = []clusterSetting{
	{"max-failed-percent", func(value string) (*metasrvpb.ConfigureRequest, string, error) {
		percent, err := strconv.ParseUint(strings.TrimSuffix(value, "%"), 10, 32)
		if err != nil || percent < 1 || percent > 100 {
			return nil, "", usage.Errorf("%q is not a percentage from 1 to 100", value)
		}
		return &metasrvpb.ConfigureRequest{
			Change: &metasrvpb.ConfigureRequest_MaxFailedPercent{MaxFailedPercent: uint32(percent)},
		}, fmt.Sprint(percent), nil
	}},
	{"lease", func(value string) (*metasrvpb.ConfigureRequest, string, error) {
		lease, err := parseMillis(value)
		if err == nil && lease == 0 {
			err = usage.Errorf("a lease must be longer than 0")
		}
		shown := lease.String()
		if lease >= leaseWarningThreshold {
			shown += fmt.Sprintf(": if a datanode fails, nobody can write to its regions for up to %s, until its last lease has ended", lease)
		}
		return &metasrvpb.ConfigureRequest{Change: &metasrvpb.ConfigureRequest_LeaseMs{LeaseMs: parse.InMilliseconds(lease)}}, shown, err
	}},
	{"repair-after", func(value string) (*metasrvpb.ConfigureRequest, string, error) {
		after, err := parseMillis(value)
		return &metasrvpb.ConfigureRequest{Change: &metasrvpb.ConfigureRequest_RepairAfterMs{RepairAfterMs: parse.InMilliseconds(after)}}, after.String(), err
	}},
	{"drop-retention", func(value string) (*metasrvpb.ConfigureRequest, string, error) {
		kept, err := parseMillis(value)
		return &metasrvpb.ConfigureRequest{Change: &metasrvpb.ConfigureRequest_DropRetentionMs{DropRetentionMs: parse.InMilliseconds(kept)}}, kept.String(), err
	}},
	{"min-in-sync-replicas", func(value string) (*metasrvpb.ConfigureRequest, string, error) {
		n, err := parse.MinInSync(value)
		shown := fmt.Sprintf("%d. It also applies to existing tables without a minimum of their own; metactl status names those that it doesn't fit", n)
		return &metasrvpb.ConfigureRequest{Change: &metasrvpb.ConfigureRequest_MinInSyncReplicas{MinInSyncReplicas: n}}, shown, err
	}},
	{"zone-failover", func(value string) (*metasrvpb.ConfigureRequest, string, error) {
		on, err := parseOnOff(value)
		return &metasrvpb.ConfigureRequest{Change: &metasrvpb.ConfigureRequest_ZoneFailover{ZoneFailover: on}}, onOff(on), err
	}},
	{"state-quota", stateQuotaRequest},
	{"eligible-leader-replicas", func(value string) (*metasrvpb.ConfigureRequest, string, error) {
		on, err := parseOnOff(value)
		return &metasrvpb.ConfigureRequest{Change: &metasrvpb.ConfigureRequest_EligibleLeaderReplicas{EligibleLeaderReplicas: on}}, onOff(on), err
	}},
}

func parseOnOff(value string) (bool, error) {
	on, known := map[string]bool{"on": true, "true": true, "off": false, "false": false}[strings.ToLower(value)]
	if !known {
		return false, usage.Errorf("%q is neither on nor off", value)
	}
	return on, nil
}

func onOff(on bool) string {
	if on {
		return "on"
	}
	return "off"
}

// leaseWarningThreshold is the lease length at which metactl starts to warn of slow failovers.
const leaseWarningThreshold = 10 * time.Second

// parseMillis parses a non-negative duration that is a whole number of milliseconds.
func parseMillis(value string) (time.Duration, error) {
	d, err := cli.ParseDuration(value)
	if err != nil || d < 0 || d != d.Truncate(time.Millisecond) {
		return 0, usage.Errorf("%q is not a duration in whole milliseconds, such as 3s, 500ms or 10m", value)
	}
	return d, nil
}

// New returns the command "metactl config".
func New(env *ctl.Env) *cobra.Command {
	get := &cobra.Command{
		Use: "get [NAME]", Args: usage.Args(cobra.MaximumNArgs(1), "at most the name of a setting"),
		Short:   "Show the settings of the whole cluster, or one of them",
		Example: "  metactl config get\n  metactl config get lease", ValidArgsFunction: completeSettings,
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			var only clusterSetting
			if len(args) == 1 {
				if only, err = findSetting(args[0]); err != nil {
					return err
				}
			}
			req := &metasrvpb.GetConfigRequest{Header: env.ReadHeader()}
			return ctl.PrintRPC(cmd.Context(), env, metasrvpb.NewClusterClient, metasrvpb.ClusterClient.GetConfig, req,
				func(w *output.Printer, resp *metasrvpb.GetConfigResponse) { printConfig(w, resp, only.name) })
		},
	}
	set := &cobra.Command{
		Use: "set NAME VALUE", Args: usage.Args(cobra.ExactArgs(2), "a name and a value"), ValidArgsFunction: completeSettings,
		Short: "Change a setting of the whole cluster",
		Long: `Changes a setting of the whole cluster, at once and without a restart.

max-failed-percent: 1 to 100, by default 50. If a higher percentage of the datanodes is silent, and more than one, the network
is more likely to have failed than the datanodes. Then no region is given to another datanode. 100 switches the limit off.

lease: how long a datanode may serve its regions after a heartbeat that got a response. It is at least two heartbeat intervals, and
at most an hour. If a datanode fails, nobody can write to its regions until its last lease has ended. A shorter lease replaces the
longer one with the next heartbeat of the datanode. A silent datanode keeps the longer lease to its end. "metactl region list
--problem" shows the regions that wait for that, and until when.

repair-after: how long a datanode may be silent before its replicas are rebuilt on other datanodes. 0 means never.

drop-retention: how long "metactl table undrop" can bring a dropped table back, such as 24h or 7d. Its data uses disk space
until then. With 0, the default, the data is deleted at once. A change applies to later drops.

min-in-sync-replicas: how many in-sync replicas a region needs to accept writes, by default 1. Use 2 with three replicas, so that no
acknowledged write is on only one disk. "metactl table alter" gives a table its own minimum.

eligible-leader-replicas: on or off, by default off. If it is on, the last replicas that leave a region below its minimum can still
be elected without data loss. In return, such a region may refuse reads too. Use it with a minimum of 2. A change applies to later failures.

state-quota: a size such as 512MiB, by default none. While the state has that size, requests that add keys or tables are refused.
Deletes, leases and failover go on. Use a quarter of the smallest member's container memory, or an eighth of its machine's memory.

zone-failover: on or off, by default off. If it is on, the datanodes of one zone don't count towards max-failed-percent. So the regions
of a lost zone fail over however large the zone is, but also if only its link to metasrv has failed.`,
		Example: "  metactl config set lease 2s\n  metactl config set repair-after 30m",
		RunE: func(cmd *cobra.Command, args []string) error {
			s, err := findSetting(args[0])
			if err != nil {
				return err
			}
			req, shown, err := s.request(args[1])
			if err != nil {
				return err
			}
			return updateClusterConfig(cmd.Context(), env, req, fmt.Sprintf("%s is %s", s.name, shown))
		},
	}
	return usage.Group("config", "Settings of the whole cluster", get, set)
}

func settingNames() (names []string) {
	for _, s := range clusterSettings {
		names = append(names, s.name)
	}
	return names
}

func findSetting(name string) (clusterSetting, error) {
	i := slices.Index(settingNames(), name)
	if i < 0 {
		return clusterSetting{}, usage.Errorf("there is no setting %q; the settings are %s", name, strings.Join(settingNames(), ", "))
	}
	return clusterSettings[i], nil
}

func completeSettings(_ *cobra.Command, args []string, _ string) ([]string, cobra.ShellCompDirective) {
	if len(args) > 0 {
		return nil, cobra.ShellCompDirectiveNoFileComp
	}
	return settingNames(), cobra.ShellCompDirectiveNoFileComp
}

// printConfig prints the setting with the name only, or all settings if only is empty. JSON always
// has the whole response.
func printConfig(w *output.Printer, resp *metasrvpb.GetConfigResponse, only string) {
	g := output.NewGrid(w)
	describeSettings(resp, func(name, value string) {
		switch {
		case only != "" && only != name:
		case w.Terminal:
			g.Row(name, value)
		default: // scripts may depend on this width
			w.Printf("%-18s  %s\n", name, value)
		}
	})
	g.Flush()
}

// describeSettings calls row for each setting.
func describeSettings(resp *metasrvpb.GetConfigResponse, row func(name, value string)) {
	set := resp.GetConfig()
	span := func(ms uint64, ifZero string) string {
		if ms == 0 {
			return ifZero
		}
		return output.Millis(ms).String()
	}
	lease := output.Millis(set.GetLeaseMs()).String()
	if extended := set.GetExtendedLeaseMs(); extended > 0 {
		lease += fmt.Sprintf(" (extended to %s because of the cluster's load or size)", output.Millis(extended))
	}
	if longest := set.GetLongestLeaseMs(); longest > 0 {
		lease += fmt.Sprintf(" (earlier leases may last for up to %s)", output.Millis(longest))
	}
	row("max-failed-percent", output.Number(set.GetMaxFailedPercent()))
	row("lease", lease)
	row("repair-after", span(set.GetRepairAfterMs(), "never"))
	row("drop-retention", span(set.GetDropRetentionMs(), "0s (drops are final)"))
	row("zone-failover", onOff(set.GetZoneFailover()))
	row("min-in-sync-replicas", output.Number(max(1, set.GetMinInSyncReplicas())))
	row("state-quota", describeStateQuota(resp))
	row("eligible-leader-replicas", onOff(set.GetEligibleLeaderReplicas()))
}
