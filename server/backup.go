package server

import (
	"context"
	"path/filepath"
	"strings"
	"time"

	"github.com/metasrv/metasrv/backup"
	"github.com/metasrv/metasrv/raftfsm/snapshot"
	"github.com/metasrv/metasrv/server/internal/member"
)

// backupWaitTimeout is how long shutdown waits for a backup in progress.
const backupWaitTimeout = 2 * time.Second

// Backups configures the periodic backups that the metasrv leader saves.
type Backups struct {
	// To is the destination: an existing directory or s3://BUCKET/PREFIX. If it is empty, backups
	// are disabled.
	To string
	// Interval is the time between two backups.
	Interval time.Duration
	// Retain is the number of backups that are kept.
	Retain int
	// InstanceRole lets backups and restores query the instance metadata service for credentials.
	InstanceRole bool
}

// DefaultBackups returns the default backup settings, which match Consul's snapshot agent.
func DefaultBackups() Backups { return Backups{Interval: time.Hour, Retain: 30} }

func (c *Config) validateBackups() error {
	b := c.Backups
	switch {
	case b.To == "":
		return nil
	case b.Interval < time.Second:
		return flagError("backup-interval", "%s is shorter than 1s", b.Interval)
	case b.Retain < 1:
		return flagError("backup-retain", "is %d; at least one backup has to be kept", b.Retain)
	}
	if _, err := backup.Open(b.To, backup.Options{}); err != nil {
		return flagError("backup-to", "%v", err)
	}
	if !backup.IsRemote(b.To) && isInFolder(c.DataDir, b.To) {
		return flagError("backup-to", "%s is in the data folder, and would be lost with it; name a folder on another disk", b.To)
	}
	return nil
}

// isInFolder reports whether path is folder itself or lies below it.
func isInFolder(folder, path string) bool {
	outer, err1 := filepath.Abs(folder)
	inner, err2 := filepath.Abs(path)
	if folder == "" || err1 != nil || err2 != nil {
		return false
	}
	rel, err := filepath.Rel(outer, inner)
	return err == nil && rel != ".." && !strings.HasPrefix(rel, ".."+string(filepath.Separator))
}

func (c *Config) backupOptions() backup.Options {
	return backup.Options{Writer: c.NodeID, MinFree: c.MinFreeDisk, DataDir: c.DataDir, InstanceRole: new(c.Backups.InstanceRole)}
}

// backupSchedule builds the backup schedule from c. Without a backup destination, the schedule is a
// no-op.
func (c *Config) backupSchedule(m *member.Member) (*backup.Schedule, error) {
	b := backup.NewSchedule()
	if c.Backups.To == "" {
		return b, nil
	}
	var err error
	if b.Store, err = backup.Open(c.Backups.To, c.backupOptions()); err != nil {
		return nil, flagError("backup-to", "%v", err)
	}
	b.Interval, b.Retain = c.Backups.Interval, c.Backups.Retain
	b.Log = c.Logger.With("member", c.NodeID)
	b.State = func(ctx context.Context) (snapshot.Snapshot, error) {
		// Confirm leadership with a barrier, so that a deposed leader doesn't back up stale state.
		if _, err := m.Barrier(ctx); err != nil {
			return snapshot.Snapshot{}, err
		}
		return m.Snapshot(), nil
	}
	return b, nil
}
