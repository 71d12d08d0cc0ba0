// Package decision has the decisions that metasrv makes because of load, and the settings of the
// scheduler. Both are in the replicated state, so a new metasrv leader knows them, and people can
// read why a region has moved.
//
// A decision is open until it has an outcome:
//
//	PROPOSED ──► ADMITTED ──► RUNNING ──► DONE, FAILED or REJECTED
//	    └────────────┴──► REJECTED or EXPIRED
//
// Advice about datanodes can also expire or be rejected while it is RUNNING, until the platform has
// accepted it.
//
// RecordDecisions creates and changes decisions. A procedure with a decision_id executes a
// decision. The command that creates the procedure also makes the decision RUNNING, and is refused
// unless the decision is ADMITTED. So a decision is executed at most once. The end of the procedure
// ends the decision, which is REJECTED if a person has cancelled the procedure.
//
// The package doesn't decide anything itself. All its code is apply code: it has no clock, and
// the functions that need the time get it.
package decision
