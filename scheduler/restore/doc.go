// Package restore rebuilds the routes of a restored or recovered state from the reports of the
// datanodes. It gives each region its newest replica as the leader, adopts tables that were created
// after the backup, and sets aside tables that were dropped. DESIGN.md says why no row is lost.
//
// The records and the command belong to package router.
package restore
