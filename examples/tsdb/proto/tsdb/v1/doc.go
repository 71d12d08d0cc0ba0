// Package tsdbpb has the messages and services of tsdb's datanodes.
package tsdbpb
