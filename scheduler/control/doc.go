// Package control manages one raft term in which this member is the metasrv leader. It holds the
// data that the leader's background loops share, the effective cluster settings, and the conditions
// that halt scheduling.
//
// Each loop gathers data, decides, and applies its changes through Term.Propose. The loops live in
// sibling packages, and package server starts them.
package control
