package state

import (
	"google.golang.org/protobuf/proto"

	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
)

// EntryHeaderRoom is the former name of EntryHeaderBytes.
//
// Deprecated: Use EntryHeaderBytes.
const EntryHeaderRoom = EntryHeaderBytes

// Prepared is the former name of PreparedProposal.
//
// Deprecated: Use PreparedProposal.
type Prepared = PreparedProposal

// Known is the former name of CheckNoUnknownFields.
//
// Deprecated: Use CheckNoUnknownFields.
func Known(m proto.Message) error { return CheckNoUnknownFields(m) }

// DecodeAgain is the former name of DecodeReusingSlices.
//
// Deprecated: Use DecodeReusingSlices.
func DecodeAgain(b []byte, m CodedByHand) error { return DecodeReusingSlices(b, m) }

// Needing is the former name of WithRequiredVersion.
//
// Deprecated: Use WithRequiredVersion.
func Needing[P proto.Message](c Command, needs func(P) uint32) Command {
	return WithRequiredVersion(c, needs)
}

// OnReused is the former name of OnReusingMessage.
//
// Deprecated: Use OnReusingMessage.
func OnReused[C any, P interface {
	*C
	CodedByHand
}, R proto.Message](kind storagepb.CommandKind, apply func(Tx, P) (R, error)) Command {
	return OnReusingMessage(kind, apply)
}

// Next is the former name of NextSequence.
//
// Deprecated: Use NextSequence.
func Next(tx Tx, key string, first uint64) uint64 { return NextSequence(tx, key, first) }

// Take is the former name of AllocSequenceRange.
//
// Deprecated: Use AllocSequenceRange.
func Take(tx Tx, key string, first, count uint64) uint64 {
	return AllocSequenceRange(tx, key, first, count)
}

// Peek is the former name of PeekSequence.
//
// Deprecated: Use PeekSequence.
func Peek(v View, key string, first uint64) uint64 { return PeekSequence(v, key, first) }

// Raise is the former name of AdvanceSequence.
//
// Deprecated: Use AdvanceSequence.
func Raise(tx Tx, key string, first, by uint64) { AdvanceSequence(tx, key, first, by) }
