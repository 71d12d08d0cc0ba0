package peernet

import (
	"encoding/binary"
	"io"
	"strings"
)

// Identity names one incarnation of one cluster. The zero value is the identity of a member without
// a cluster.
type Identity struct{ Cluster, Incarnation uint64 }

// Handshake is the beginning of a raft connection, after the byte protocolRaft. Raft itself knows
// no clusters, and would accept the log of any member with a higher term.
type Handshake struct {
	Identity
	// Addr is the raft address of the member that dials.
	Addr string
	// To is the id of the member that should respond. It is empty if that member may run a release
	// that does not know the field.
	To string
}

// Encode returns the bytes of a handshake. It appends To to the address. Earlier releases don't
// know To. That does no harm, because a member that belongs to a cluster only logs the address.
func (g Handshake) Encode() []byte {
	b := binary.BigEndian.AppendUint64([]byte{protocolRaft}, g.Cluster)
	b = binary.BigEndian.AppendUint64(b, g.Incarnation)
	addr := g.Addr[:min(len(g.Addr), 255)]
	if full := addr + "\x00" + g.To; g.To != "" && len(full) <= 255 {
		addr = full
	}
	return append(append(b, byte(len(addr))), addr...)
}

// readHandshake reads a handshake after the byte of the protocol.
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
