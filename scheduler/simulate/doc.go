// Package simulate simulates a cluster under load, with a policy that moves its regions.
//
// A Scenario defines the nodes, the regions, the load of each region over time, and node events
// such as failures. Read parses a scenario file. Play runs it step by step and returns the
// policy's decisions with summary statistics. PlayProduction does the same with the real
// scheduler.
//
// Each step has four phases:
//
//  1. Node events are applied. Regions led by a lost node fail over.
//  2. Node utilisation is computed from region loads and running copies, and recorded.
//  3. The policy sees the loads up to this step, and decides.
//  4. Copies progress. Finished copies and leader transfers take effect in the next step.
//
// The result depends only on the scenario and the policy. The package reads no wall clock, and
// its random noise has a fixed seed.
package simulate
