// Package liveness decides from the arrivals of heartbeats whether a node is live, suspect, down or
// failed. It takes no action.
package liveness
