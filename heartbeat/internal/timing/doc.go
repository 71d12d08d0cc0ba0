// Package timing owns the intervals and timeouts of a term, and adapts them to pauses and overload
// of the metasrv leader. It knows no single node.
package timing
