package peernet

import (
	"context"
	"net"

	"github.com/metasrv/metasrv/internal/dial"
)

// Network abstracts listening and dialling for connections between members.
type Network interface {
	// Listen accepts connections of other members.
	Listen(addr string) (net.Listener, error)
	// Dial connects to the raft address of a member.
	Dial(ctx context.Context, addr string) (net.Conn, error)
}

// TCP is a Network of plain TCP connections.
type TCP struct{}

// Listen listens on a TCP address.
func (TCP) Listen(addr string) (net.Listener, error) { return net.Listen("tcp", addr) }

// Dial connects to a TCP address.
func (TCP) Dial(ctx context.Context, addr string) (net.Conn, error) {
	return dial.TCP(ctx, addr)
}
