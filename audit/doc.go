// Package audit keeps the last audited calls in the replicated state: who has called what, and with
// which outcome. Package audit/trail collects the calls on each member.
package audit
