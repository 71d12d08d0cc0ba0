// Package groups ensures that each datanode group has a writer, and that the routes point to it.
//
// The nodes of a group replicate among themselves, and only the writer accepts writes. Elect
// replaces a failed writer, and ChangeWriter replaces a writer at an operator's request.
// SyncRegionLeaders makes the writer the leader of its group's regions. Package heartbeat defines
// the election rules.
package groups
