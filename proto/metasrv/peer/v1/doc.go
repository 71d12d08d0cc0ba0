// Package peerpb has the messages that members exchange beside those of raft.
package peerpb
