// Package history stores the load history of all regions and datanodes.
//
// On the metasrv leader, Loop records loads from heartbeats: datanodes and the busiest regions once
// a minute, and all regions every 10 minutes. It writes the records into a Store. The other members
// replicate these records and compute the same histories, so the history survives a leader change.
// Package load defines the history of one region.
package history
