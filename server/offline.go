package server

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/metasrv/metasrv/audit"
	"github.com/metasrv/metasrv/auth"
	"github.com/metasrv/metasrv/catalog"
	"github.com/metasrv/metasrv/config"
	"github.com/metasrv/metasrv/heartbeat"
	"github.com/metasrv/metasrv/internal/events"
	"github.com/metasrv/metasrv/internal/stops"
	"github.com/metasrv/metasrv/internal/timers"
	"github.com/metasrv/metasrv/lock"
	"github.com/metasrv/metasrv/procedure"
	"github.com/metasrv/metasrv/raftfsm"
	"github.com/metasrv/metasrv/raftfsm/offline"
	"github.com/metasrv/metasrv/raftfsm/peernet"
	"github.com/metasrv/metasrv/raftfsm/state"
	"github.com/metasrv/metasrv/router"
	"github.com/metasrv/metasrv/scheduler/decision"
	"github.com/metasrv/metasrv/server/internal/hostport"
	"github.com/metasrv/metasrv/server/internal/monitor"
)

// Restore initializes a data directory from a snapshot file. The result is a single-member cluster
// with a new incarnation. The directory must be missing or empty.
//
// cfg needs NodeID, DataDir, and AdvertiseRaftAddr or RaftAddr. It also needs LongestLease if the
// region lease was increased after the snapshot.
func Restore(cfg *Config, file string) (found raftfsm.StateSummary, err error) {
	if err := errors.Join(cfg.validateForOfflineOperation(), validateLongestLease(cfg.LongestLease)); err != nil {
		return found, err
	}
	f, err := cfg.backupOptions().OpenFile(context.Background(), file)
	if err != nil {
		return found, err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	return RestoreFrom(cfg, f, file)
}

// RestoreFrom is like Restore, but reads the snapshot from r. file is only used in messages.
func RestoreFrom(cfg *Config, r io.Reader, file string) (found raftfsm.StateSummary, err error) {
	if err := errors.Join(cfg.validateForOfflineOperation(), validateLongestLease(cfg.LongestLease)); err != nil {
		return found, err
	}
	var warnings []string
	restoring, err := cfg.offlineMemberForRestore(&warnings)
	if err != nil {
		return found, err
	}
	origin := "restored from " + filepath.Base(file)
	if cfg.Rehearsal {
		restoring.Adopters = append(restoring.Adopters, heartbeat.RehearsalHook)
		found, err = restoring.Rehearse(r, origin+" as a rehearsal")
	} else {
		found, err = restoring.Restore(r, origin)
	}
	if err != nil {
		return found, fmt.Errorf("restore %s: %w", file, err)
	}
	found.Warnings = append(found.Warnings, warnings...)
	return found, cfg.claimDataDir()
}

// rebuildOrigin is the origin of a rebuilt state, as the quarantine shows it.
const rebuildOrigin = "rebuilt without a backup"

// Rebuild is like Restore, for a cluster that has lost all members and backups. The new state
// contains only clusterID. Tables are reconstructed later from the datanodes' reports.
func Rebuild(cfg *Config, clusterID uint64) (found raftfsm.StateSummary, err error) {
	if err := errors.Join(cfg.validateForOfflineOperation(), validateLongestLease(cfg.LongestLease)); err != nil {
		return found, err
	}
	var warnings []string
	restoring, err := cfg.offlineMemberForRestore(&warnings)
	if err != nil {
		return found, err
	}
	if found, err = restoring.Rebuild(clusterID, rebuildOrigin); err != nil {
		return found, fmt.Errorf("rebuild cluster %d: %w", clusterID, err)
	}
	found.Warnings = warnings
	return found, cfg.claimDataDir()
}

// claimDataDir records this member as the owner of a new data directory, in the lock file.
func (c *Config) claimDataDir() error {
	dir, err := openDataDir(c.DataDir, c.NodeID)
	if err != nil {
		return err
	}
	return errors.Join(dir.appendLine(consoleLine), dir.close())
}

// Recover converts a surviving member to a single-member cluster after quorum loss, in place. It
// calls confirm before changing anything. The old files are preserved in oldFilesDir.
//
// The member may have missed a recent increase of the region lease, so cfg needs LongestLease as in
// Restore.
func Recover(cfg *Config, confirm func(raftfsm.StateSummary) error) (found raftfsm.StateSummary, oldFilesDir string, err error) {
	if err := errors.Join(cfg.validateForOfflineOperation(), validateLongestLease(cfg.LongestLease)); err != nil {
		return found, "", err
	}
	if _, err := os.Stat(cfg.DataDir); err != nil {
		return found, "", flagError("data-dir", "%v", err)
	}
	dir, err := openDataDir(cfg.DataDir, cfg.NodeID)
	if err != nil {
		return found, "", err
	}
	defer func() { err = errors.Join(err, dir.close()) }()
	var warnings []string
	restoring, err := cfg.offlineMemberForRestore(&warnings)
	if err != nil {
		return found, "", err
	}
	found, oldFilesDir, err = restoring.Recover("recovered from what member "+cfg.NodeID+" had", confirm)
	if err != nil {
		return found, oldFilesDir, fmt.Errorf("recover member %s in %s: %w", cfg.NodeID, cfg.DataDir, err)
	}
	found.Warnings = warnings
	return found, oldFilesDir, nil
}

// SetAddresses rewrites the peer raft addresses stored by a stopped member. members lists all
// members, in the format of ParseInitialCluster. cfg needs NodeID and DataDir.
func SetAddresses(cfg *Config, members string) (changes []raftfsm.AddressChange, err error) {
	servers, err := parseMembers("members", members)
	if err := errors.Join(err, cfg.validateIdentity(), validateMembers(servers)); err != nil {
		return nil, err
	}
	if _, err := os.Stat(cfg.DataDir); err != nil {
		return nil, flagError("data-dir", "%v", err)
	}
	dir, err := openDataDir(cfg.DataDir, cfg.NodeID)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, dir.close()) }()
	changes, err = cfg.offlineMember().SetAddresses(servers)
	if err != nil {
		return nil, fmt.Errorf("set the addresses of members for member %s in %s: %w", cfg.NodeID, cfg.DataDir, err)
	}
	return changes, nil
}

// validateMembers returns an error for each address that can't be dialled or that two members
// share.
func validateMembers(servers []raftfsm.Server) error {
	if len(servers) == 0 {
		return flagError("members", "is required; name all members with their new addresses, for example m1=10.1.0.1:3003,m2=10.1.0.2:3003")
	}
	var errs []error
	taken := map[string]string{}
	for _, s := range servers {
		if host, _ := hostport.Host(s.RaftAddr); hostport.IsUnspecified(host) || strings.HasSuffix(s.RaftAddr, ":0") {
			errs = append(errs, flagError("members", "%s can't be dialled; name the address at which the others reach member %s", s.RaftAddr, s.ID))
		}
		if other, is := taken[s.RaftAddr]; is {
			errs = append(errs, flagError("members", "members %s and %s have the same address %s", other, s.ID, s.RaftAddr))
		}
		taken[s.RaftAddr] = s.ID
	}
	return errors.Join(errs...)
}

func (c *Config) validateForOfflineOperation() error {
	errs := []error{c.validateIdentity(), validateTLSFiles("peer-", c.PeerTLS, false)}
	if host, err := hostport.Host(c.advertisedRaftAddr()); err != nil {
		errs = append(errs, flagError("raft-addr", "%q is not host:port", c.advertisedRaftAddr()))
	} else if hostport.IsUnspecified(host) {
		errs = append(errs, flagError("advertise-raft-addr", "%s can't be dialled; name the address at which other members will reach this one", c.advertisedRaftAddr()))
	}
	return errors.Join(errs...)
}

func validateLongestLease(lease time.Duration) error {
	if lease != 0 && (lease < config.MinLease || lease > config.MaxLease) {
		return flagError("longest-lease", "%s is no length of a lease; it can be %s to %s", lease, config.MinLease, config.MaxLease)
	}
	return nil
}

func (c *Config) offlineMember() offline.Member {
	return offline.Member{
		ID: c.NodeID, RaftAddr: c.advertisedRaftAddr(), DataDir: c.DataDir, LogStore: c.LogStore, Appliers: Appliers(),
		ExpectedClusterID: c.ExpectedClusterID,
	}
}

// offlineMemberForRestore returns the offline.Member used for restore, recovery and rebuild. That
// member uses PeerTLS to check whether the old members are still running. When the operation runs,
// it stores warnings for the operator in *warnings.
func (c *Config) offlineMemberForRestore(warnings *[]string) (offline.Member, error) {
	o := c.offlineMember()
	plain := c.Network
	if plain == nil {
		plain = peernet.TCP{}
	}
	var err error
	if o.Network, err = c.peerNetwork(plain); err != nil {
		return o, err
	}
	o.Adopters = append(RestoreHooks(c.LongestLease), func(tx state.Tx) error {
		*warnings = monitor.RestoredTokenNotices(tx)
		if auth.IsRequired(tx) {
			*warnings = append(*warnings, "the cluster requires authentication. Start the member with --auth, or it serves no client")
		}
		return nil
	})
	return o, nil
}

// RestoreHooks returns the hooks that adjust a restored or recovered state, in execution order.
// longestLease is Config.LongestLease.
func RestoreHooks(longestLease time.Duration) []state.RestoreHook {
	return []state.RestoreHook{
		router.RestoreHook, catalog.RestoreHook, heartbeat.RestoreHook, lock.RestoreHook, procedure.RestoreHook, decision.RestoreHook, audit.RestoreHook,
		config.ExtendedLeaseRestoreHook(longestLease), timers.RestoreHook, stops.RestoreHook, events.RestoreHook,
	}
}
