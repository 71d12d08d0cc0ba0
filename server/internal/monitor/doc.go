// Package monitor evaluates the health of a member and its cluster: readiness, problems, notices,
// totals and the health status. It reports them to Cluster.Status, /v1/health and Prometheus. The
// texts and fixes of problems are in package internal/health.
package monitor
