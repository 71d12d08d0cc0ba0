// Package web implements a member's HTTP servers for health checks, metrics and pprof. It also
// guards and mounts the HTTP API and the console.
package web
