package peernet

import (
	"context"
	"net"

	peerpb "github.com/metasrv/metasrv/proto/metasrv/peer/v1"
)

// Greeting is the former name of Handshake.
//
// Deprecated: Use Handshake.
type Greeting = Handshake

// Answer is the former name of Serve.
//
// Deprecated: Use Serve.
func Answer(ctx context.Context, conn net.Conn, handle func(context.Context, *peerpb.Request) *peerpb.Response) {
	Serve(ctx, conn, handle)
}
