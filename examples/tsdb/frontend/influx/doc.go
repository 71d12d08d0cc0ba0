// Package influx accepts InfluxDB line protocol over HTTP, at the InfluxDB 1 and 2 endpoints.
//
// Each point becomes a row in the table named after its measurement. Tags and fields become
// columns. Invalid points are skipped and reported in an InfluxDB-style "partial write" error. A
// point overwrites the stored row of its series and time, so clients can safely retry.
package influx
