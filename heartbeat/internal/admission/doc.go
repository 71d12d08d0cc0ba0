// Package admission owns the checks that a registration must pass on the metasrv leader: free
// addresses, the quota, and one takeover at a time. It also remembers refused processes, and finds
// the nodes that can be forgotten.
package admission
