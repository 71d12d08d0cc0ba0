package control

import (
	"context"
	"fmt"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/config"
	"github.com/metasrv/metasrv/heartbeat"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// settingsPeriod is the time between two reads of the cluster's settings.
const settingsPeriod = 100 * time.Millisecond

// configuredSince is the cluster version from which the state can have settings.
const configuredSince = 2

// Flags has this member's command line flags for heartbeats, repairs and load balancing.
type Flags struct {
	Beats       heartbeat.Config
	RepairAfter time.Duration
	// LoadWindow is the time after which the loads of regions are recorded and balanced. 0 stands
	// for load.Window. Only tests and demonstrations have a shorter one.
	LoadWindow time.Duration
}

// Settings are the settings of the cluster that the metasrv leader uses all the time.
type Settings struct {
	// Lease is the length of new leases. longest is the length of the longest lease that may still
	// run, or 0 if that is Lease.
	Lease, longest time.Duration
	// changes counts the changes of Lease.
	changes     uint64
	RepairAfter time.Duration
	// Recorded is true if the state has the settings. Otherwise the flags of the metasrv leader
	// apply.
	Recorded bool
}

// Settings returns the settings in a state. The flags replace missing settings.
func (f Flags) Settings(v state.View) (Settings, error) {
	c, err := config.Of(v)
	if err != nil {
		return Settings{}, err
	}
	return f.SettingsOf(c), nil
}

// SettingsOf returns the settings in a record. The flags replace missing settings.
func (f Flags) SettingsOf(c *storagepb.ClusterConfig) Settings {
	s := Settings{
		Lease: milliseconds(c.LeaseMs), longest: milliseconds(c.LongestLeaseMs), changes: c.LeaseChanges,
		RepairAfter: milliseconds(c.GetRepairAfterMs()), Recorded: c.LeaseMs > 0 && c.RepairAfterMs != nil,
	}
	if c.LeaseMs == 0 {
		s.Lease = f.Beats.Lease
	}
	if c.RepairAfterMs == nil {
		s.RepairAfter = f.RepairAfter
	}
	return s
}

func milliseconds(ms uint64) time.Duration {
	return time.Duration(ms) * time.Millisecond
}

// InMilliseconds converts a duration to milliseconds, the unit of the protocol.
func InMilliseconds(d time.Duration) uint64 {
	return uint64(d.Milliseconds())
}

// trackerConfig returns the configuration of a tracker. If a lease ended before the next heartbeat,
// writes would stop. So short leases also shorten the heartbeat interval.
func (f Flags) trackerConfig(s Settings) heartbeat.Config {
	cfg := f.Beats
	cfg.Lease, cfg.Longest = s.Lease, s.longest
	cfg.Interval = max(time.Millisecond, min(cfg.Interval, s.Lease/MinBeats))
	return cfg
}

// MinBeats is the number of heartbeat intervals that a lease must last at least.
const MinBeats = 2

// CheckRecorded returns ErrNotReady if the length of leases can't be changed yet, because the state
// doesn't have the current length. t is nil on members that are not the metasrv leader. They don't
// check it.
func (t *Term) CheckRecorded() error {
	if t != nil && !t.Settings().Recorded {
		return metasrv.ErrNotReady.With("the lease that this cluster began with is not recorded yet, which takes a moment " +
			"once all members run a version that can")
	}
	return nil
}

// CheckLease returns ErrInvalidArgument if this member could not lead with leases of this length.
func (f Flags) CheckLease(ms uint64) error {
	minLease := max(config.MinLease, MinBeats*f.Beats.Interval)
	if ms < InMilliseconds(minLease) || ms > InMilliseconds(config.MaxLease) {
		return metasrv.InvalidArgument("lease_ms", "is %d ms; it can be %s (%d heartbeat intervals, or one lost heartbeat stops all writes "+
			"on its node) to %s", ms, minLease, MinBeats, config.MaxLease)
	}
	return nil
}

// CheckRepairAfter returns ErrInvalidArgument if the time can't be used as RepairAfter.
func (f Flags) CheckRepairAfter(ms uint64) error {
	if ms > 0 && ms < InMilliseconds(f.Beats.DownAfter) || ms > InMilliseconds(config.MaxRepairAfter) {
		return metasrv.InvalidArgument("repair_after_ms", "is %d ms; it can be 0 for never, or %s (--down-after) to %s",
			ms, f.Beats.DownAfter, config.MaxRepairAfter)
	}
	return nil
}

// recordSettings records the flags of this member as the settings of the cluster, if the cluster
// has none. Members with an older version don't know the command. So recordSettings does nothing
// until the cluster version allows it.
func (t *Term) recordSettings(ctx context.Context) error {
	view := t.View()
	s, err := t.flags.Settings(view)
	if err != nil || s.Recorded || view.ClusterVersion() < configuredSince {
		return err
	}
	return t.configure(ctx, &storagepb.ConfigureCluster{Change: &storagepb.ConfigureCluster_Found{Found: &storagepb.FoundConfig{
		LeaseMs: InMilliseconds(t.flags.Beats.Lease), RepairAfterMs: InMilliseconds(t.flags.RepairAfter),
	}}})
}

func (t *Term) configure(ctx context.Context, command *storagepb.ConfigureCluster) error {
	if err := t.Propose(ctx, storagepb.CommandKind_COMMAND_KIND_CONFIGURE_CLUSTER, command); err != nil {
		return fmt.Errorf("configure the cluster: %w", err)
	}
	return nil
}

// followSettings applies changed settings in this term. When all longer leases have ended, it
// records this in the state.
func (t *Term) followSettings(ctx context.Context) {
	ticker := time.NewTicker(settingsPeriod)
	defer ticker.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
		}
		var now Settings
		var version uint32
		var err error
		t.Node.Glance(func(v state.View) {
			now, err = t.flags.Settings(v)
			version = v.ClusterVersion()
		})
		switch {
		case err != nil:
		case now != t.Settings():
			t.Tracker.SetLease(now.Lease, now.longest)
			t.settings.Store(&now)
			t.Log.Info("settings of the cluster count now", "lease", now.Lease, "longest_lease", now.longest, "repair_after", now.RepairAfter)
		case !now.Recorded && version >= configuredSince:
			err = t.recordSettings(ctx)
		case now.longest > 0 && t.Tracker.OnlyCurrentLeases():
			err = t.configure(ctx, &storagepb.ConfigureCluster{Change: &storagepb.ConfigureCluster_SettleLease{
				SettleLease: &storagepb.SettleLease{LeaseChanges: now.changes},
			}})
		}
		if err != nil && ctx.Err() == nil {
			t.Log.Warn("settings of the cluster could not be followed yet", "error", err)
		}
	}
}
