// Package state is the interface between the replicated state machine and the packages whose rules
// it executes. It defines what an applier may read and change, how commands are proposed and
// encoded, and how changes are read.
//
// The state is one ordered key space. Each package keeps its records under its own prefixes.
//
// Appliers are pure: the same state and command lead to the same changes and the same result on
// every member. So appliers use no clock, random numbers, map order, goroutines, floats or I/O.
// Time and random numbers are part of the command.
package state

import (
	"context"
	"encoding/binary"
	"fmt"
	"iter"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
)

// LeaderTime is the cluster's logical clock, in milliseconds since bootstrap. Each metasrv leader
// advances it with its own monotonic clock. It never goes back, and doesn't depend on wall clocks.
type LeaderTime uint64

// View is a read-only snapshot of the replicated state. Callers must not modify the returned
// values.
type View interface {
	// Get returns the value of key, and whether it exists.
	Get(key string) (value []byte, ok bool)
	// Ascend returns the pairs with from <= key < to, sorted by key. If to == "", there is no upper
	// limit.
	Ascend(from, to string) iter.Seq2[string, []byte]
	// Revision returns the number of commands that have changed the state, excluding any command in
	// progress.
	Revision() uint64
	// ClusterVersion returns the highest command version that all members support. Appliers must
	// not use a version's new behaviour until ClusterVersion has reached that version.
	ClusterVersion() uint32
}

// Tx is the read-write transaction of one command. It is rolled back if the applier returns an
// error.
type Tx interface {
	View
	// Put sets the value of key. The caller must not modify the value afterwards.
	Put(key string, value []byte)
	// Delete removes key, if it exists.
	Delete(key string)
	// Now returns the timestamp that the leader assigned to the command's log entry.
	Now() LeaderTime
}

// Applier executes the commands of one package.
type Applier interface {
	// Kinds returns the kinds of commands that Apply executes.
	Kinds() []storagepb.CommandKind
	// Apply executes one command and returns its result. A *metasrv.Error rejects the command
	// without changing the state, and must be deterministic. Any other error stops the member.
	Apply(tx Tx, kind storagepb.CommandKind, payload []byte) (proto.Message, error)
}

// Proposal is a command that is to be written to the log.
type Proposal struct {
	Kind    storagepb.CommandKind
	Payload proto.Message
	// ID is the request id for deduplication. If it is nil, a retry may execute the command again.
	ID *storagepb.CommandId
	// PlannedTerm, if not 0, makes the command fail unless it is logged in this raft term. The
	// leader's background loops set it; client commands don't.
	PlannedTerm uint64
}

// Result is the result of an executed command.
type Result struct {
	// Payload is the encoded message that the applier returned. It is nil if Message is set.
	Payload []byte
	// Message is the applier's result in unencoded form, or nil. It may alias the state.
	Message proto.Message
	// Revision is the revision of the state after the command.
	Revision uint64
	// RaisedRevision is true if Revision has the changes of this execution of the command.
	RaisedRevision bool
}

// Decode stores the result's payload in m. m may alias r afterwards, and its existing slices may be
// reused.
func (r Result) Decode(m proto.Message) error {
	if r.Message == nil {
		return Decode(r.Payload, m)
	}
	if from, ok := r.Message.(interface{ ShareWith(proto.Message) bool }); ok && from.ShareWith(m) {
		return nil
	}
	from, to := r.Message.ProtoReflect(), m.ProtoReflect()
	if from.Descriptor() != to.Descriptor() {
		return fmt.Errorf("the result is a %s, not a %s", from.Descriptor().FullName(), to.Descriptor().FullName())
	}
	proto.Reset(m)
	from.Range(func(field protoreflect.FieldDescriptor, v protoreflect.Value) bool {
		to.Set(field, v)
		return true
	})
	return nil
}

// Proposer replicates commands through the raft log and executes them.
type Proposer interface {
	// Propose returns when the command has been executed on this member. All errors are
	// *metasrv.Error. ErrNotLeader, ErrNotReady and ErrOverloaded mean that the command was not
	// executed. ErrOutcomeUnknown means that it may have been executed, or may still be, for
	// example if ctx was cancelled after submission. Other errors come from the applier.
	Propose(ctx context.Context, p Proposal) (Result, error)
}

// Barrier provides linearizable reads.
type Barrier interface {
	// Barrier returns a view with every command that any member acknowledged before the call. It
	// succeeds only on the metasrv leader.
	Barrier(ctx context.Context) (View, error)
}

// Viewer returns the current state of a member.
type Viewer interface {
	// View returns the state of this member, which may be behind the other members.
	View() View
}

// NextSequence allocates the next number of the sequence stored under key. first is the initial
// number of a new sequence.
func NextSequence(tx Tx, key string, first uint64) uint64 {
	return AllocSequenceRange(tx, key, first, 1)
}

// AllocSequenceRange allocates count consecutive numbers from the sequence stored under key, and
// returns the lowest.
func AllocSequenceRange(tx Tx, key string, first, count uint64) uint64 {
	n := PeekSequence(tx, key, first)
	tx.Put(key, binary.BigEndian.AppendUint64(nil, n+count))
	return n
}

// PeekSequence returns the number that NextSequence would return. All lower numbers of the sequence
// have been used.
func PeekSequence(v View, key string, first uint64) uint64 {
	if value, ok := v.Get(key); ok && len(value) == 8 {
		return binary.BigEndian.Uint64(value)
	}
	return first
}

// AdvanceSequence advances the sequence stored under key by the given amount. first is the initial
// number of a new sequence.
func AdvanceSequence(tx Tx, key string, first, by uint64) {
	tx.Put(key, binary.BigEndian.AppendUint64(nil, PeekSequence(tx, key, first)+by))
}

// IDKey returns prefix followed by id as 16 hex digits, so that keys sort in id order.
func IDKey(prefix string, id uint64) string {
	const digits = "0123456789abcdef"
	var buf [48]byte
	b := append(buf[:0], prefix...)
	for shift := 60; shift >= 0; shift -= 4 {
		b = append(b, digits[id>>shift&0xf])
	}
	return string(b)
}
