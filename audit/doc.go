// Package audit stores the most recent audited calls in the replicated state, each with its caller,
// method and outcome. Package audit/trail collects the calls on each member.
package audit
