// Package registry owns the records of nodes and groups in the replicated state, and the commands
// that change them. It uses no clock, and knows nothing of reports.
package registry
