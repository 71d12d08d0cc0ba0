package server

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"

	"github.com/metasrv/metasrv/backup"
	"github.com/metasrv/metasrv/raftfsm"
	"github.com/metasrv/metasrv/raftfsm/offline"
)

// restoreFromDatanodes is the value of Config.RestoreFrom that rebuilds a cluster without a backup.
const restoreFromDatanodes = "datanodes"

// restoreAtStart implements raftfsm.AutoConfig.Restore for Config.RestoreFrom.
func (c *Config) restoreAtStart(ctx context.Context, target raftfsm.RestoreTarget) error {
	m := c.offlineMember()
	m.DataDir, m.RaftAddr, m.ExpectedClusterID = target.Dir, target.RaftAddr, target.ClusterID
	m.Network, m.Adopters = c.Network, RestoreHooks(c.LongestLease)
	if c.RestoreFrom == restoreFromDatanodes {
		_, err := m.Rebuild(target.ClusterID, rebuildOrigin)
		return err
	}
	marker, err := c.backupOptions().OpenRestoreMarker(ctx, c.RestoreFrom, c.RestoreID, target.Nonce)
	if errors.Is(err, backup.ErrRestoreUsed) {
		return fmt.Errorf("%s: %w. Check that the volumes of the members are mounted. To restore again, start all members with another --restore-id",
			c.RestoreFrom, err)
	}
	if err != nil {
		return err
	}
	if err := c.restoreLatestBackup(ctx, m); err != nil {
		return err
	}
	return marker.Save(ctx)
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
