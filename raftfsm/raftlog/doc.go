// Package raftlog adapts raft's logging to slog.
//
// Raft repeats many lines several times a second, and reports expected events as errors. Logger
// lowers the level of such lines, but never drops them.
package raftlog
