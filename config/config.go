package config

import (
	"fmt"
	"time"

	"github.com/metasrv/metasrv"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

const (
	// Key is the state key under which the ClusterConfig is stored.
	Key = "config/cluster"

	// DefaultMaxFailedPercent is the default of max_failed_percent. Failover is suspended if a
	// larger percentage of the datanodes stops sending heartbeats.
	DefaultMaxFailedPercent = 50

	// MaxReasonBytes is the maximum length of the reason given for maintenance mode.
	MaxReasonBytes = 1 << 10

	// MinLease is the shortest lease that can be set.
	MinLease = 2 * time.Millisecond
	// MaxLease is the longest lease that can be set. Clients clamp longer leases to MaxLease.
	MaxLease = time.Hour
	// MaxRepairAfter is the maximum of the setting repair_after: how long a datanode must be down
	// before its replicas are rebuilt.
	MaxRepairAfter = 365 * 24 * time.Hour
	// MaxDropRetention is the longest time for which dropped tables can be retained.
	MaxDropRetention = 365 * 24 * time.Hour

	// commandVersion is the command version that introduced the commands of this package.
	commandVersion = 2
	// ExtendedLeaseMinVersion is the command version that introduced extended leases.
	ExtendedLeaseMinVersion = 4
	// DropRetentionMinVersion is the command version that introduced retained tables.
	DropRetentionMinVersion = 4
	// LeaseCountdownMinVersion is the command version that introduced SettleLease.remaining_ms.
	LeaseCountdownMinVersion = 5
	// MinInSyncMinVersion is the command version that introduced minimums of in-sync replicas, and
	// zone_failover.
	MinInSyncMinVersion = 5
	// EligibleReplicasMinVersion is the command version that introduced eligible leader replicas.
	EligibleReplicasMinVersion = 6
)

// NewApplier returns the applier for commands that change cluster settings.
func NewApplier() state.Applier {
	return state.NewApplier(state.WithRequiredVersion(state.On(storagepb.CommandKind_COMMAND_KIND_CONFIGURE_CLUSTER, configure).Since(commandVersion),
		func(cmd *storagepb.ConfigureCluster) uint32 {
			switch cmd.Change.(type) {
			case *storagepb.ConfigureCluster_ExtendedLeaseMs:
				return ExtendedLeaseMinVersion
			case *storagepb.ConfigureCluster_DropRetentionMs:
				return DropRetentionMinVersion
			case *storagepb.ConfigureCluster_MinInSyncReplicas, *storagepb.ConfigureCluster_ZoneFailover:
				return MinInSyncMinVersion
			case *storagepb.ConfigureCluster_StateQuotaBytes:
				return StateQuotaMinVersion
			case *storagepb.ConfigureCluster_EligibleLeaderReplicas:
				return EligibleReplicasMinVersion
			case *storagepb.ConfigureCluster_SettleLease:
				if cmd.GetSettleLease().GetRemainingMs() > 0 {
					return LeaseCountdownMinVersion
				}
			}
			return commandVersion
		}))
}

// MaxExtendedLease returns the longest lease that the metasrv leader may choose, if the
// operator has set the given lease. A restore relies on this bound, so it must never be lowered.
func MaxExtendedLease(lease time.Duration) time.Duration { return min(8*lease, 30*time.Second) }

func maxExtendedLeaseMs(leaseMs uint64) uint64 {
	return uint64(MaxExtendedLease(time.Duration(leaseMs) * time.Millisecond).Milliseconds())
}

// Of returns the settings of the cluster, with defaults for missing values.
func Of(v interface {
	Get(key string) ([]byte, bool)
}) (*storagepb.ClusterConfig, error) {
	c, err := readStoredConfig(v)
	if err != nil {
		return nil, err
	}
	if c.MaxFailedPercent == 0 {
		c.MaxFailedPercent = DefaultMaxFailedPercent
	}
	return c, nil
}

func readStoredConfig(v interface {
	Get(key string) ([]byte, bool)
}) (*storagepb.ClusterConfig, error) {
	c := &storagepb.ClusterConfig{}
	value, ok := v.Get(Key)
	if !ok {
		return c, nil
	}
	if err := state.Decode(value, c); err != nil {
		return nil, fmt.Errorf("%s: %w", Key, err)
	}
	return c, nil
}

// configure changes one of the settings. It returns ErrInvalidArgument if the change is
// invalid.
func configure(tx state.Tx, cmd *storagepb.ConfigureCluster) (*storagepb.ClusterConfig, error) {
	c, err := readStoredConfig(tx)
	if err != nil {
		return nil, err
	}
	switch change := cmd.Change.(type) {
	case *storagepb.ConfigureCluster_BeginMaintenance:
		reason := change.BeginMaintenance.GetReason()
		if reason == "" || len(reason) > MaxReasonBytes {
			return nil, metasrv.InvalidArgument("reason", "has %d bytes, but must have 1 to %d", len(reason), MaxReasonBytes)
		}
		begin := change.BeginMaintenance
		if c.Maintenance != nil {
			begin.SinceMs = c.Maintenance.SinceMs
		}
		c.Maintenance = begin
	case *storagepb.ConfigureCluster_EndMaintenance:
		c.Maintenance = nil
	case *storagepb.ConfigureCluster_MaxFailedPercent:
		if p := change.MaxFailedPercent; p < 1 || p > 100 {
			return nil, metasrv.InvalidArgument("max_failed_percent", "is %d, but must be 1 to 100", p)
		}
		c.MaxFailedPercent = change.MaxFailedPercent
	case *storagepb.ConfigureCluster_LeaseMs:
		err = setLease(c, change.LeaseMs)
	case *storagepb.ConfigureCluster_ExtendedLeaseMs:
		setLeaseLengths(c, c.LeaseMs, change.ExtendedLeaseMs)
	case *storagepb.ConfigureCluster_SettleLease:
		settleLease(c, change.SettleLease)
	case *storagepb.ConfigureCluster_RepairAfterMs:
		err = setRepairAfter(c, change.RepairAfterMs)
	case *storagepb.ConfigureCluster_DropRetentionMs:
		if c.DropRetentionMs = change.DropRetentionMs; c.DropRetentionMs > uint64(MaxDropRetention.Milliseconds()) {
			err = metasrv.InvalidArgument("drop_retention_ms", "is %d ms, but must be at most a year, or 0 for none", c.DropRetentionMs)
		}
	case *storagepb.ConfigureCluster_MinInSyncReplicas:
		c.MinInSyncReplicas = change.MinInSyncReplicas
	case *storagepb.ConfigureCluster_ZoneFailover:
		c.ZoneFailover = change.ZoneFailover
	case *storagepb.ConfigureCluster_EligibleLeaderReplicas:
		c.EligibleLeaderReplicas = change.EligibleLeaderReplicas
	case *storagepb.ConfigureCluster_StateQuotaBytes:
		err = setStateQuota(c, change.StateQuotaBytes)
	case *storagepb.ConfigureCluster_Found:
		err = initUnsetSettings(c, change.Found)
	default:
		err = metasrv.InvalidArgument("change", "is missing")
	}
	if err != nil {
		return nil, err
	}
	if value, _ := tx.Get(Key); string(value) != string(state.Encode(c)) {
		tx.Put(Key, state.Encode(c))
	}
	return c, nil
}

// setLease sets the lease duration that the operator has chosen.
func setLease(c *storagepb.ClusterConfig, ms uint64) error {
	if ms < uint64(MinLease.Milliseconds()) || ms > uint64(MaxLease.Milliseconds()) {
		return metasrv.InvalidArgument("lease_ms", "is %d ms, but must be %s to %s", ms, MinLease, MaxLease)
	}
	setLeaseLengths(c, ms, c.ExtendedLeaseMs)
	return nil
}

// setLeaseLengths sets the operator's lease and the extended lease, which it limits to its bound.
// New leases have the longer of the two durations. If that shrinks, LongestLeaseMs keeps the old
// duration until the old leases have expired.
func setLeaseLengths(c *storagepb.ClusterConfig, lease, extended uint64) {
	extended = min(extended, maxExtendedLeaseMs(lease))
	if lease == c.LeaseMs && extended == c.ExtendedLeaseMs {
		return
	}
	longest := max(c.LeaseMs, c.ExtendedLeaseMs, c.LongestLeaseMs)
	if longest <= max(lease, extended) {
		longest = 0
	}
	c.LeaseMs, c.ExtendedLeaseMs, c.LongestLeaseMs = lease, extended, longest
	c.LeaseChanges++
}

// settleLease lowers LongestLeaseMs, unless the lease has changed since cmd was planned.
func settleLease(c *storagepb.ClusterConfig, cmd *storagepb.SettleLease) {
	if cmd.GetLeaseChanges() != c.LeaseChanges {
		return
	}
	c.LongestLeaseMs = min(c.LongestLeaseMs, cmd.GetRemainingMs())
	if c.LongestLeaseMs <= max(c.LeaseMs, c.ExtendedLeaseMs) {
		c.LongestLeaseMs = 0
	}
}

func setRepairAfter(c *storagepb.ClusterConfig, ms uint64) error {
	if ms > uint64(MaxRepairAfter.Milliseconds()) {
		return metasrv.InvalidArgument("repair_after_ms", "is %d ms, but must be at most a year, or 0 for never", ms)
	}
	c.RepairAfterMs = &ms
	return nil
}

// initUnsetSettings initializes the settings that have no value yet.
func initUnsetSettings(c *storagepb.ClusterConfig, initial *storagepb.FoundConfig) error {
	if c.LeaseMs == 0 {
		if err := setLease(c, initial.GetLeaseMs()); err != nil {
			return err
		}
	}
	if c.RepairAfterMs == nil {
		return setRepairAfter(c, initial.GetRepairAfterMs())
	}
	return nil
}
