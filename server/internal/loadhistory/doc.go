// Package loadhistory keeps a member's copy of the load history: it replicates the history from the
// metasrv leader, and saves it in the data folder. The history itself is in package
// scheduler/history.
package loadhistory
