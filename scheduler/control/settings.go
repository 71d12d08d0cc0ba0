package control

import (
	"context"
	"fmt"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/config"
	"github.com/metasrv/metasrv/heartbeat"
	"github.com/metasrv/metasrv/internal/sleep"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// settingsPollInterval is the polling interval for the cluster settings.
const settingsPollInterval = 100 * time.Millisecond

// minVersionForSettings is the first cluster version that stores cluster settings in the replicated
// state.
const minVersionForSettings = 2

// leaseCountdownStep is by how much the longest lease must have run down before that is committed.
const leaseCountdownStep = time.Second

// Flags holds this member's command line flags for heartbeats, repairs and load balancing.
type Flags struct {
	Beats       heartbeat.Config
	RepairAfter time.Duration
	// LoadWindow is the interval at which region load is recorded and balanced. 0 means
	// load.Window. Only tests and demos shorten it.
	LoadWindow time.Duration
}

// Settings holds the cluster settings for leases and repairs, which the metasrv leader caches.
type Settings struct {
	// Lease is the duration of new leases. After Lease is reduced, longestLease is the duration of
	// the longest earlier lease that may still be valid. Otherwise it is 0.
	Lease, longestLease time.Duration
	// ExtendedLease is the lease that the metasrv leader has chosen for its load, or 0. It applies
	// if it is longer than Lease.
	ExtendedLease time.Duration
	// leaseChanges is the number of times that Lease has been changed.
	leaseChanges uint64
	RepairAfter  time.Duration
	// Recorded reports whether the settings are stored in the replicated state. If not, the metasrv
	// leader's flags apply.
	Recorded bool
}

// Settings reads the cluster settings from v, using f as the defaults for missing values.
func (f Flags) Settings(v state.View) (Settings, error) {
	c, err := config.Of(v)
	if err != nil {
		return Settings{}, err
	}
	return f.SettingsOf(c), nil
}

// SettingsOf converts c to Settings, using f as the defaults for missing values.
func (f Flags) SettingsOf(c *storagepb.ClusterConfig) Settings {
	s := Settings{
		Lease: fromMilliseconds(c.LeaseMs), longestLease: fromMilliseconds(c.LongestLeaseMs), leaseChanges: c.LeaseChanges,
		ExtendedLease: fromMilliseconds(c.ExtendedLeaseMs),
		RepairAfter:   fromMilliseconds(c.GetRepairAfterMs()), Recorded: c.LeaseMs > 0 && c.RepairAfterMs != nil,
	}
	if c.LeaseMs == 0 {
		s.Lease = f.Beats.Lease
	}
	if c.RepairAfterMs == nil {
		s.RepairAfter = f.RepairAfter
	}
	return s
}

func fromMilliseconds(ms uint64) time.Duration {
	return time.Duration(ms) * time.Millisecond
}

// InMilliseconds converts a duration to milliseconds, the unit of the protocol.
func InMilliseconds(d time.Duration) uint64 {
	return uint64(d.Milliseconds())
}

// trackerConfig returns the heartbeat tracker's configuration for s. It caps the heartbeat interval
// at s.Lease/MinHeartbeatsPerLease, because writes stop if a lease expires between two heartbeats.
func (f Flags) trackerConfig(s Settings) heartbeat.Config {
	cfg := f.Beats
	cfg.Lease, cfg.Longest = s.Lease, s.longestLease
	cfg.ExtendedLease, cfg.MaxExtendedLease = s.ExtendedLease, config.MaxExtendedLease(s.Lease)
	cfg.Interval = max(time.Millisecond, min(cfg.Interval, s.Lease/MinHeartbeatsPerLease))
	return cfg
}

// MinHeartbeatsPerLease is the minimum lease duration, in heartbeat intervals.
const MinHeartbeatsPerLease = 2

// CheckSettingsStored returns ErrNotReady until the initial lease duration is stored in the
// replicated state. Call it before changing the lease duration. On a follower, t is nil and the
// check is skipped.
func (t *Term) CheckSettingsStored() error {
	if t != nil && !t.Settings().Recorded {
		return metasrv.ErrNotReady.With("the lease that this cluster began with is not recorded yet, which takes a moment " +
			"once all members run a version that can")
	}
	return nil
}

// CheckLease returns ErrInvalidArgument if a lease duration of ms milliseconds is out of range. The
// minimum depends on this member's heartbeat interval.
func (f Flags) CheckLease(ms uint64) error {
	minLease := max(config.MinLease, MinHeartbeatsPerLease*f.Beats.Interval)
	if ms < InMilliseconds(minLease) || ms > InMilliseconds(config.MaxLease) {
		return metasrv.InvalidArgument("lease_ms", "is %d ms; it can be %s (%d heartbeat intervals, or one lost heartbeat stops all writes "+
			"on its node) to %s", ms, minLease, MinHeartbeatsPerLease, config.MaxLease)
	}
	return nil
}

// CheckRepairAfter returns ErrInvalidArgument if ms milliseconds is out of range for RepairAfter.
func (f Flags) CheckRepairAfter(ms uint64) error {
	if ms > 0 && ms < InMilliseconds(f.Beats.DownAfter) || ms > InMilliseconds(config.MaxRepairAfter) {
		return metasrv.InvalidArgument("repair_after_ms", "is %d ms; it can be 0 for never, or %s (--down-after) to %s",
			ms, f.Beats.DownAfter, config.MaxRepairAfter)
	}
	return nil
}

// storeInitialSettings stores this member's flags as the cluster settings, unless settings are
// already stored. It does nothing below cluster version minVersionForSettings, because older
// members can't apply the command.
func (t *Term) storeInitialSettings(ctx context.Context) error {
	view := t.View()
	s, err := t.flags.Settings(view)
	if err != nil || s.Recorded || view.ClusterVersion() < minVersionForSettings {
		return err
	}
	return t.proposeConfigChange(ctx, &storagepb.ConfigureCluster{Change: &storagepb.ConfigureCluster_Found{Found: &storagepb.FoundConfig{
		LeaseMs: InMilliseconds(t.flags.Beats.Lease), RepairAfterMs: InMilliseconds(t.flags.RepairAfter),
	}}})
}

func (t *Term) proposeConfigChange(ctx context.Context, command *storagepb.ConfigureCluster) error {
	if err := t.Propose(ctx, storagepb.CommandKind_COMMAND_KIND_CONFIGURE_CLUSTER, command); err != nil {
		return fmt.Errorf("configure the cluster: %w", err)
	}
	return nil
}

// setExtendedLease commits the lease that the load calls for. The tracker grants it only after
// pollSettings has read it from the state, so the next metasrv leader knows of it.
func (t *Term) setExtendedLease(ctx context.Context, pace heartbeat.Pace) error {
	err := t.proposeConfigChange(ctx, &storagepb.ConfigureCluster{
		Change: &storagepb.ConfigureCluster_ExtendedLeaseMs{ExtendedLeaseMs: InMilliseconds(pace.WantedLease)},
	})
	if err == nil && pace.Behind && pace.WantedLease > t.Settings().ExtendedLease {
		t.Log.Warn("the metasrv leader is behind with heartbeats, so it lengthens their interval and the leases",
			"delay", pace.Delay.Round(time.Millisecond), "extended_lease", pace.WantedLease)
	}
	return err
}

// settleLease commits how much is left of the leases from before the lease was shortened. Otherwise
// each new metasrv leader would wait for their whole length again.
func (t *Term) settleLease(ctx context.Context, now Settings, version uint32) error {
	settle := &storagepb.SettleLease{LeaseChanges: now.leaseChanges}
	if !t.Tracker.AllLeasesFitCurrentDuration() {
		remaining := t.Tracker.LongestRemainingLease()
		if version < config.LeaseCountdownMinVersion || remaining > now.longestLease-leaseCountdownStep {
			return nil
		}
		settle.RemainingMs = InMilliseconds(remaining) + 1 // rounded up
	}
	return t.proposeConfigChange(ctx, &storagepb.ConfigureCluster{Change: &storagepb.ConfigureCluster_SettleLease{SettleLease: settle}})
}

// applySettings puts changed settings into force. It logs them, except for a step of settleLease.
func (t *Term) applySettings(now Settings) {
	before := t.Settings()
	t.Tracker.SetLeases(t.flags.trackerConfig(now))
	t.settings.Store(&now)
	if before.longestLease = now.longestLease; before != now || now.longestLease == 0 {
		t.Log.Info("settings of the cluster count now", "lease", now.Lease, "extended_lease", now.ExtendedLease,
			"longest_lease", now.longestLease, "repair_after", now.RepairAfter)
	}
}

// pollSettings polls the cluster settings and applies changes until ctx is cancelled.
func (t *Term) pollSettings(ctx context.Context) {
	for range sleep.Every(ctx, settingsPollInterval) {
		var now Settings
		var version uint32
		var err error
		t.Node.Glance(func(v state.View) {
			now, err = t.flags.Settings(v)
			version = v.ClusterVersion()
		})
		switch pace := t.Tracker.Pace(); {
		case err != nil:
		case now != t.Settings():
			t.applySettings(now)
		case !now.Recorded && version >= minVersionForSettings:
			err = t.storeInitialSettings(ctx)
		case pace.WantedLease != now.ExtendedLease && version >= config.ExtendedLeaseMinVersion:
			err = t.setExtendedLease(ctx, pace)
		case now.longestLease > 0:
			err = t.settleLease(ctx, now, version)
		}
		if err != nil && ctx.Err() == nil {
			t.Log.Warn("settings of the cluster could not be followed yet", "error", err)
		}
	}
}
