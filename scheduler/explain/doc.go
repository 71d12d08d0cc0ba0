// Package explain reports how a region's replicas came to be on their nodes, and what keeps them
// from moving. It only reads the replicated state, and makes no decisions.
package explain
