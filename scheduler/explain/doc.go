// Package explain says why the replicas of a region are where they are, and why the region stays
// there. It reads only the replicated state. It decides nothing.
package explain
