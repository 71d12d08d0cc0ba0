// Package frontend is the part of tsdb that users connect to. It has a MySQL server (package
// engine), and an HTTP server for InfluxDB line protocol (package influx) and Prometheus remote
// write (package remotewrite). All use the tables of a cluster (package cluster).
package frontend
