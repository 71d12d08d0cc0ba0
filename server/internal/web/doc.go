// Package web has the HTTP servers of a member: health checks, metrics and Go's profiler.
package web
