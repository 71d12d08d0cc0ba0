// Package monitor evaluates the readiness of a member and the health of its cluster. It feeds
// Cluster.Status, /v1/health and Prometheus. It reads a snapshot, in which detectors find the
// problems. Their descriptions and remedies are in package internal/health.
package monitor
