// Package decision stores the scheduler's load-based decisions and its settings. Both are in the
// replicated state, so they survive leader changes and operators can look up why a region has
// moved.
//
// A decision is open until it reaches a terminal state:
//
//	PROPOSED ──► ADMITTED ──► RUNNING ──► DONE, FAILED or REJECTED
//	    └────────────┴──► REJECTED or EXPIRED
//
// Advice about datanodes can also expire or be rejected while it is RUNNING, until the platform has
// accepted it.
//
// RecordDecisions creates and updates decisions. A procedure with a decision_id executes a
// decision. The command that creates the procedure also moves the decision from ADMITTED to
// RUNNING, so a decision is executed at most once. The decision finishes with its procedure, as
// REJECTED if an operator cancelled the procedure.
//
// The package makes no decisions itself. Its code runs in the state machine, so it never reads a
// clock and takes the time as a parameter.
package decision
