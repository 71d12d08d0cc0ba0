// Package simulate simulates a cluster under load, with a policy that moves its regions.
//
// A scenario says which nodes and regions there are, how the load of each region changes, and what
// happens to the nodes. Read reads it from a file. Play runs it step by step and returns the
// decisions of the policy with the resulting stats. PlayProduction does so with the scheduler of
// the metasrv leader.
//
// Each step has this order:
//
//  1. Events change the nodes. The regions of a lost node get other leaders.
//  2. The regions load the nodes, and so do copies under way. The stats are taken.
//  3. The policy sees the loads up to this step, and decides.
//  4. Copies go on. A finished copy, or a new leader, counts from the next step on.
//
// The result depends on the scenario and on the policy only. The package knows no wall clock, and
// its noise has a fixed seed.
package simulate
