// Package autoadmin balances load by moving replicas and region leaders. It runs on the metasrv
// leader, for one term.
//
// Loop builds a model of the cluster (gather.go) and passes it to the planner in package balance.
// It checks each planned change against the limits (limits.go), records it as a decision, and
// starts a procedure for it (act.go). It also starts decisions that an operator has approved. Later
// it measures the effect of each decision (effect.go).
//
// Package scheduler/decision persists the decisions and the settings. All other data is in memory
// and is discarded when the term ends.
package autoadmin
