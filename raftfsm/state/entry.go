package state

import (
	"google.golang.org/protobuf/proto"

	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/proto/metasrv/storage/wire"
)

// This file is the hand-written codec for raft log entries. It encodes commands directly into the
// entry's buffer.

// decodeEntry fills the empty message m from b. It returns false if b isn't in the form that Append
// writes. m shares memory with b.
func decodeEntry(b []byte, m *storagepb.Entry) bool {
	r := wire.Read(b)
	m.Version = uint32(r.Varint(1))
	m.Term = r.Varint(2)
	m.LeaderTimeMs = r.Varint(3)
	n := r.Count(4)
	if n == 0 {
		return r.Done()
	}
	commands := make([]storagepb.Command, n)
	m.Commands = make([]*storagepb.Command, n)
	for i := range commands {
		if !decodeCommand(r.Bytes(4), &commands[i]) {
			return false
		}
		m.Commands[i] = &commands[i]
	}
	return r.Done()
}

func decodeCommand(b []byte, m *storagepb.Command) bool {
	r := wire.Read(b)
	m.Kind = storagepb.CommandKind(r.Varint(1))
	m.Payload = r.Bytes(2)
	if id := r.Bytes(3); id != nil {
		m.Id = &storagepb.CommandId{}
		if !decodeCommandID(id, m.Id) {
			return false
		}
	}
	m.PlannedTerm = r.Varint(4)
	return r.Done()
}

func decodeCommandID(b []byte, m *storagepb.CommandId) bool {
	r := wire.Read(b)
	m.Session = r.Varint(1)
	m.Sequence = r.Varint(2)
	m.Acknowledged = r.Varint(3)
	return r.Done()
}

// PreparedProposal is a validated proposal with its encoded size, ready to be appended to a log
// entry.
type PreparedProposal struct {
	proposal *Proposal
	// handCoded is the payload if it has a hand-written encoder, and otherwise nil.
	handCoded   CodedByHand
	payloadSize int
}

// Prepare validates p and computes its encoded size. p must not change afterwards. Prepare fails if
// the payload has unknown fields, because other members could not decode it.
func Prepare(p *Proposal) (PreparedProposal, error) {
	c, size := asHandCoded(p.Payload)
	if err := checkKnownFields(p.Payload, c); err != nil {
		return PreparedProposal{}, err
	}
	if c == nil {
		size = proto.Size(p.Payload)
	}
	return PreparedProposal{proposal: p, handCoded: c, payloadSize: size}, nil
}

// Size returns the number of bytes that Append adds to an entry. The first command adds
// EntryHeaderBytes as well.
func (p PreparedProposal) Size() int { return wire.SizeMessage(commandSize(p.proposal, p.payloadSize)) }

// Append appends the encoded command to a log entry under construction. Pass an empty buffer for an
// entry's first command.
func (p PreparedProposal) Append(entry []byte) []byte {
	size := commandSize(p.proposal, p.payloadSize)
	if len(entry) == 0 {
		entry = append(entry, make([]byte, EntryHeaderBytes)...)
	}
	entry = wire.AppendMessageHeader(entry, 4, size)
	entry = wire.AppendVarint(entry, 1, uint64(p.proposal.Kind))
	switch {
	case p.payloadSize == 0:
	case p.handCoded != nil:
		entry = p.handCoded.AppendWire(wire.AppendMessageHeader(entry, 2, p.payloadSize))
	default:
		entry = wire.AppendProto(wire.AppendMessageHeader(entry, 2, p.payloadSize), p.proposal.Payload)
	}
	if id := p.proposal.ID; id != nil {
		entry = wire.AppendMessageHeader(entry, 3, commandIDSize(id))
		entry = wire.AppendVarint(entry, 1, id.Session)
		entry = wire.AppendVarint(entry, 2, id.Sequence)
		entry = wire.AppendVarint(entry, 3, id.Acknowledged)
	}
	return wire.AppendVarint(entry, 4, p.proposal.PlannedTerm)
}

// commandSize returns the size of a command without its tag and length.
func commandSize(p *Proposal, payloadSize int) int {
	n := wire.SizeVarint(uint64(p.Kind)) + wire.SizeVarint(p.PlannedTerm)
	if payloadSize > 0 {
		n += wire.SizeMessage(payloadSize)
	}
	if p.ID != nil {
		n += wire.SizeMessage(commandIDSize(p.ID))
	}
	return n
}

func commandIDSize(id *storagepb.CommandId) int {
	return wire.SizeVarint(id.Session) + wire.SizeVarint(id.Sequence) + wire.SizeVarint(id.Acknowledged)
}

// EntryHeaderBytes is the space that Append reserves at the start of an entry for the header, which
// FinishEntry writes.
const EntryHeaderBytes = 32

// FinishEntry writes the header into the space that Append reserved, and returns the complete
// encoded entry. The result aliases entry.
func FinishEntry(entry []byte, version uint32, term uint64, now LeaderTime) []byte {
	var buf [EntryHeaderBytes]byte
	header := wire.AppendVarint(buf[:0], 1, uint64(version))
	header = wire.AppendVarint(header, 2, term)
	header = wire.AppendVarint(header, 3, uint64(now))
	from := EntryHeaderBytes - len(header)
	copy(entry[from:], header)
	return entry[from:]
}
