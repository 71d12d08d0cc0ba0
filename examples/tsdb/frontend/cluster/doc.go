// Package cluster is the frontend's data access layer. It fetches tables and routes from metasrv,
// and reads and writes rows on the datanodes. It contains no SQL or HTTP handling.
package cluster
