// Package history stores the load history of all regions and datanodes.
//
// The Loop of the metasrv leader records loads from heartbeats: datanodes and the busiest regions
// once a minute, and all regions every 10 minutes. It writes the records into a Store. The other
// members fetch the same records, and compute the same histories. So a new metasrv leader has the
// load history too. Package load defines the history of one region.
package history
