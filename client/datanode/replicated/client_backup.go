package replicated

import (
	"context"

	"github.com/metasrv/metasrv/client/tablebackup"
)

// BackupTable saves a table to store, as tablebackup.Client.Backup does. It needs the role admin.
func (c *Client) BackupTable(ctx context.Context, table string, store tablebackup.Store, options tablebackup.Options) (tablebackup.Backup, error) {
	return c.backups.Backup(ctx, c.tableName(table), store, options)
}

// RestoreTable makes a new table from a backup, as tablebackup.Client.Restore does. It needs the
// role admin. tablebackup.Find returns the latest backup of a table.
func (c *Client) RestoreTable(ctx context.Context, store tablebackup.Store, backup tablebackup.Backup, options tablebackup.RestoreOptions) error {
	_, err := c.backups.Restore(ctx, store, backup, options)
	return err
}
