// Package storagepb defines the commands in the raft log and the records in the replicated state.
// Hot messages have hand-written, protobuf-compatible codecs: see state.CodedByHand.
package storagepb
