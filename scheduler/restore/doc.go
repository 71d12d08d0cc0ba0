// Package restore reconciles a restored or recovered state with the datanodes' reports. It makes
// each region's newest replica the leader, and adopts (re-imports) tables created after the backup.
// It sets aside tables dropped after the backup. DESIGN.md explains why no row is lost.
//
// Package router defines the stored records and applies the RestoreTables command.
package restore
