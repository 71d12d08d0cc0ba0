// Package autoadmin moves replicas and region leaders because of their load, for one term of the
// metasrv leader.
//
// Loop collects what is known of the cluster (gather), has package balance plan, checks each change
// against the limits (limits), records it as a decision, and starts a procedure for it (act). It
// also starts decisions that an operator has approved. Later it measures what each decision has
// achieved (effect).
//
// The decisions and the settings are in package scheduler/decision. The rest is lost with the term.
package autoadmin
