// Package reports owns the latest reports of one node: its replicas, its load and its table
// descriptions. It drops implausible stats, and doesn't read the replicated state.
package reports
