// Package failures tracks the instructions that have failed on one node, and the backoff after
// them.
package failures
