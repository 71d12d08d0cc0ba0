// Package web implements a member's HTTP servers for health checks, metrics and pprof.
package web
