package state

import (
	"fmt"
	"maps"
	"slices"

	"google.golang.org/protobuf/proto"

	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
)

// Command is one kind of command, with the function that executes it.
type Command struct {
	kind  storagepb.CommandKind
	since uint32
	needs func(payload proto.Message) uint32
	apply func(tx Tx, payload []byte) (proto.Message, error)
	// payload is a nil pointer of the payload's type.
	payload proto.Message
}

// Since returns the command with the command version that introduced it. Proposals are refused
// until every member knows that version.
func (c Command) Since(version uint32) Command {
	c.since = version
	return c
}

// Needing returns the command with a version check for its payload. The function returns the
// command version that a payload needs, or 0 for the first version. It is for commands whose
// payload got new fields later. A payload is refused until every member knows its version.
func Needing[P proto.Message](c Command, needs func(P) uint32) Command {
	c.needs = func(payload proto.Message) uint32 {
		p, ok := payload.(P)
		if !ok {
			return 0
		}
		return needs(p)
	}
	return c
}

// On returns the command of a kind whose payload is a C. The result of apply is the result of the
// command. If apply returns an error that isn't a *metasrv.Error, the member stops. It also stops
// if it can't decode a payload, because other members may understand it.
func On[C any, P interface {
	*C
	proto.Message
}, R proto.Message](kind storagepb.CommandKind, apply func(Tx, P) (R, error)) Command {
	return on(kind, apply, func(payload []byte) (P, error) {
		command := P(new(C))
		return command, Decode(payload, command)
	})
}

// maxReused is the largest payload whose lists are kept for the next command, in bytes.
const maxReused = 64 << 10

// OnReused is like On, for a kind that is frequent. All commands are decoded into the same C, and
// use its lists again. So neither apply nor its result may keep the command or a list in it.
func OnReused[C any, P interface {
	*C
	CodedByHand
}, R proto.Message](kind storagepb.CommandKind, apply func(Tx, P) (R, error)) Command {
	reused := P(new(C))
	return on(kind, apply, func(payload []byte) (P, error) {
		command := reused
		if len(payload) > maxReused {
			command = new(C)
		}
		return command, DecodeAgain(payload, command)
	})
}

func on[P, R proto.Message](kind storagepb.CommandKind, apply func(Tx, P) (R, error), decode func([]byte) (P, error)) Command {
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

// NewApplier returns an applier of commands for one machine. It must not be shared, because
// commands may use the memory of earlier ones again. NewApplier panics if two commands have the
// same kind, which is a programming error.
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

// Since returns the command version that introduced a kind of command, or 0 for the first.
func (a applier) Since(kind storagepb.CommandKind) uint32 { return a[kind].since }

// Needs returns the command version that a command needs, or 0 for the first.
func (a applier) Needs(kind storagepb.CommandKind, payload proto.Message) uint32 {
	c := a[kind]
	if c.needs == nil {
		return c.since
	}
	return max(c.since, c.needs(payload))
}

// NewPayload returns an empty payload of one of the applier's kinds.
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
