package peernet

import (
	"encoding/binary"
	"io"
	"strings"
)

// Identity identifies a cluster and its incarnation, which changes with each restore or recovery.
// The zero value means no cluster.
type Identity struct{ Cluster, Incarnation uint64 }

// Handshake is the first message on a raft connection, and identifies the dialler's cluster. Raft
// has no cluster ids, so without it a member would accept a foreign leader with a higher term.
type Handshake struct {
	Identity
	// Addr is the raft address of the member that dials.
	Addr string
	// To is the id of the intended recipient. It is empty if the recipient may run a release
	// without this field.
	To string
}

// Encode returns the wire format of g. The field To follows Addr, separated by a NUL byte. Earlier
// releases misread To as part of the address. That is harmless once they have joined, because then
// they only log the address.
func (g Handshake) Encode() []byte {
	b := binary.BigEndian.AppendUint64([]byte{protocolRaft}, g.Cluster)
	b = binary.BigEndian.AppendUint64(b, g.Incarnation)
	addr := g.Addr[:min(len(g.Addr), 255)]
	if full := addr + "\x00" + g.To; g.To != "" && len(full) <= 255 {
		addr = full
	}
	return append(append(b, byte(len(addr))), addr...)
}

// readHandshake reads a Handshake from r. The protocol byte must already have been read.
func readHandshake(r io.Reader) (Handshake, error) {
	var fixed [17]byte
	if _, err := io.ReadFull(r, fixed[:]); err != nil {
		return Handshake{}, err
	}
	addr := make([]byte, fixed[16])
	if _, err := io.ReadFull(r, addr); err != nil {
		return Handshake{}, err
	}
	g := Handshake{Identity: Identity{binary.BigEndian.Uint64(fixed[:]), binary.BigEndian.Uint64(fixed[8:])}}
	g.Addr, g.To, _ = strings.Cut(string(addr), "\x00")
	return g, nil
}
