package server

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"time"

	"github.com/metasrv/metasrv/backup"
	"github.com/metasrv/metasrv/raftfsm"
	"github.com/metasrv/metasrv/raftfsm/offline"
)

// restoreFromDatanodes is the value of Config.RestoreFrom that rebuilds a cluster without a backup.
const restoreFromDatanodes = "datanodes"

// rebuildMarkerTimeout is how long a rebuild waits for the location of the backups.
const rebuildMarkerTimeout = 20 * time.Second

// restoreAtStart implements raftfsm.AutoConfig.Restore for Config.RestoreFrom.
func (c *Config) restoreAtStart(ctx context.Context, target raftfsm.RestoreTarget) error {
	m := c.offlineMember()
	m.DataDir, m.RaftAddr, m.ExpectedClusterID = target.Dir, target.RaftAddr, target.ClusterID
	m.Network, m.Adopters = c.Network, RestoreHooks(c.LongestLease)
	if c.RestoreFrom == restoreFromDatanodes {
		return c.rebuildAtStart(ctx, m, target.Nonce)
	}
	marker, err := c.openRestoreMarker(ctx, c.RestoreFrom, c.RestoreID, target.Nonce)
	if err != nil {
		return err
	}
	if err := c.restoreLatestBackup(ctx, m); err != nil {
		return err
	}
	return marker.Save(ctx)
}

// rebuildAtStart creates the data folder of m without a backup. Its marker is in Backups.To, so
// that a forgotten setting can't pass over later backups. In the Helm chart the marker is optional,
// because the controller switches the setting off for each later start of a container.
func (c *Config) rebuildAtStart(ctx context.Context, m offline.Member, nonce uint64) error {
	if _, err := m.Rebuild(m.ExpectedClusterID, rebuildOrigin); err != nil || c.Backups.To == "" {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, rebuildMarkerTimeout)
	defer cancel()
	id := fmt.Sprintf("%s %d %s", restoreFromDatanodes, m.ExpectedClusterID, c.RestoreID)
	marker, err := c.openRestoreMarker(ctx, c.Backups.To, id, nonce)
	if err == nil {
		err = marker.Save(ctx)
	}
	if err == nil || errors.Is(err, backup.ErrRestoreUsed) {
		return err
	}
	if !c.runsInChart() {
		return fmt.Errorf("a rebuild needs a marker in --backup-to: %w. Make that location writable. %s", err, manualRebuildAdvice(m.ExpectedClusterID))
	}
	c.Logger.Warn("the rebuild has no marker, so only the controller prevents a second one", "member", c.NodeID, "error", err)
	return nil
}

func manualRebuildAdvice(cluster uint64) string {
	return fmt.Sprintf("To rebuild without it, remove --restore-from, stop one member, empty its data folder, and run: metasrv rebuild %d", cluster)
}

// openRestoreMarker opens a marker at location. The error for a used marker has the next step.
func (c *Config) openRestoreMarker(ctx context.Context, location, id string, nonce uint64) (*backup.RestoreMarker, error) {
	marker, err := c.backupOptions().OpenRestoreMarker(ctx, location, id, nonce)
	if !errors.Is(err, backup.ErrRestoreUsed) {
		return marker, err
	}
	next := "start all members with another --restore-id"
	if c.runsInChart() {
		next += " (the Helm value restore.id)"
	}
	return nil, fmt.Errorf("%s: %w. Check that the volumes of the members are mounted. To restore again, %s", location, err, next)
}

// restoreLatestBackup creates the data folder of m from Config.RestoreFrom.
func (c *Config) restoreLatestBackup(ctx context.Context, m offline.Member) error {
	file, err := c.backupOptions().ResolveClusterBackupPath(ctx, c.RestoreFrom, m.ExpectedClusterID)
	if err != nil {
		return err
	}
	r, err := c.backupOptions().OpenFile(ctx, file)
	if err != nil {
		return err
	}
	defer r.Close()
	found, err := m.Restore(r, "restored from "+filepath.Base(file))
	if err != nil {
		return fmt.Errorf("restore %s: %w", file, err)
	}
	c.Logger.Info("backup read", "member", c.NodeID, "file", file, "cluster_id", found.ClusterID, "revision", found.Revision)
	return nil
}
