package state

import (
	"fmt"
	"maps"
	"slices"

	"google.golang.org/protobuf/proto"

	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
)

// Command binds a command kind to the function that executes it.
type Command struct {
	kind         storagepb.CommandKind
	sinceVersion uint32
	minVersionOf func(payload proto.Message) uint32
	apply        func(tx Tx, payload []byte) (proto.Message, error)
	// payload is a nil pointer of the payload's type.
	payload proto.Message
}

// Since returns a copy of c marked as introduced in the given command version. Proposals of c are
// rejected until all members support that version.
func (c Command) Since(version uint32) Command {
	c.sinceVersion = version
	return c
}

// WithRequiredVersion returns a copy of c whose minimum command version depends on the payload. Use
// it when a payload gains new fields. The callback returns the minimum version, or 0 for any. A
// proposal is rejected until all members support that version.
func WithRequiredVersion[P proto.Message](c Command, needs func(P) uint32) Command {
	c.minVersionOf = func(payload proto.Message) uint32 {
		p, ok := payload.(P)
		if !ok {
			return 0
		}
		return needs(p)
	}
	return c
}

// On returns a Command that decodes payloads of the given kind into a C and calls apply. An error
// other than *metasrv.Error stops the member. So does an undecodable payload, because skipping it
// could make the members diverge.
func On[C any, P interface {
	*C
	proto.Message
}, R proto.Message](kind storagepb.CommandKind, apply func(Tx, P) (R, error)) Command {
	return newCommand(kind, apply, func(payload []byte) (P, error) {
		command := P(new(C))
		return command, Decode(payload, command)
	})
}

// maxReusedPayloadBytes is the largest payload, in bytes, that OnReusingMessage decodes into its
// reused message.
const maxReusedPayloadBytes = 64 << 10

// OnReusingMessage is like On, but saves allocations by decoding every payload into the same C.
// Neither apply nor its result may retain the message or its slices.
func OnReusingMessage[C any, P interface {
	*C
	CodedByHand
}, R proto.Message](kind storagepb.CommandKind, apply func(Tx, P) (R, error)) Command {
	reused := P(new(C))
	return newCommand(kind, apply, func(payload []byte) (P, error) {
		command := reused
		if len(payload) > maxReusedPayloadBytes {
			command = new(C)
		}
		return command, DecodeReusingSlices(payload, command)
	})
}

func newCommand[P, R proto.Message](kind storagepb.CommandKind, apply func(Tx, P) (R, error), decode func([]byte) (P, error)) Command {
	var none P
	return Command{kind: kind, payload: none, apply: func(tx Tx, payload []byte) (proto.Message, error) {
		command, err := decode(payload)
		if err != nil {
			return nil, err
		}
		result, err := apply(tx, command)
		if err != nil {
			return nil, err
		}
		return result, nil
	}}
}

// NewApplier returns an Applier that dispatches to the given commands. Don't share it between
// machines, because commands may reuse buffers. It panics if two commands have the same kind.
func NewApplier(commands ...Command) Applier {
	a := make(applier, len(commands))
	for _, c := range commands {
		if _, given := a[c.kind]; given {
			panic(fmt.Sprintf("%s is given twice", c.kind))
		}
		a[c.kind] = c
	}
	return a
}

type applier map[storagepb.CommandKind]Command

func (a applier) Kinds() []storagepb.CommandKind { return slices.Sorted(maps.Keys(a)) }

// Since returns the command version that introduced kind, or 0 if kind has always existed.
func (a applier) Since(kind storagepb.CommandKind) uint32 { return a[kind].sinceVersion }

// Needs returns the minimum command version for the given kind and payload, or 0 if any will do.
func (a applier) Needs(kind storagepb.CommandKind, payload proto.Message) uint32 {
	c := a[kind]
	if c.minVersionOf == nil {
		return c.sinceVersion
	}
	return max(c.sinceVersion, c.minVersionOf(payload))
}

// NewPayload returns an empty payload message for kind, which must be one of a.Kinds.
func (a applier) NewPayload(kind storagepb.CommandKind) proto.Message {
	return a[kind].payload.ProtoReflect().New().Interface()
}

func (a applier) Apply(tx Tx, kind storagepb.CommandKind, payload []byte) (proto.Message, error) {
	c, known := a[kind]
	if !known {
		return nil, fmt.Errorf("no applier for %s", kind)
	}
	return c.apply(tx, payload)
}
