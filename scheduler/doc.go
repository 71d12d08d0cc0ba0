// Package scheduler decides which datanodes host the replicas of regions, and which datanodes lead
// regions.
//
// The package only plans: it maps nodes and their load to assignments, deterministically. It
// doesn't read the state, and executes nothing. The caller collects the NodeLoads from heartbeats
// and routes, and proposes the result.
package scheduler
