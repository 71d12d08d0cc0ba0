// Package backup keeps backups of the cluster's state in a store, which is a folder or a bucket.
//
//   - Store saves, lists, opens and removes backups. Open returns the store at a location.
//   - Files keeps other files in such a place. Package tablebackup uses it for the rows of tables.
//   - Verify reads a whole backup, with the checks of a restore.
//   - Schedule saves backups periodically on the metasrv leader, and removes old ones.
//
// The package depends on the snapshot format, but not on members or raft.
package backup
