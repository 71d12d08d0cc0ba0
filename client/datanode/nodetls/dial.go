package nodetls

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strings"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"

	"github.com/metasrv/metasrv/certs"
	"github.com/metasrv/metasrv/internal/dial"
)

// Dialer configures connections to datanodes.
type Dialer struct {
	// Store has the certificate of the caller, and the CA of the datanodes. Nil means plaintext.
	Store *certs.Store
	// AllowPlaintext also connects to datanodes without TLS, while a cluster is switched to TLS.
	AllowPlaintext bool
	// Dial opens the underlying connection. The default is TCP.
	Dial func(ctx context.Context, addr string) (net.Conn, error)
}

// Options returns the dial options. The gRPC target must use the passthrough scheme, so that the
// datanode's certificate is verified against the unresolved host name.
func (d Dialer) Options() []grpc.DialOption {
	// Use insecure gRPC credentials and do TLS in the dialer, because only a dialer can fall back
	// to plaintext for datanodes without TLS.
	plain := grpc.WithTransportCredentials(insecure.NewCredentials())
	options := []grpc.DialOption{plain, grpc.WithChainUnaryInterceptor(d.tlsHintUnaryInterceptor), grpc.WithChainStreamInterceptor(d.tlsHintStreamInterceptor)}
	if d.Store == nil && d.Dial == nil {
		return options
	}
	if d.Store == nil {
		return append(options, grpc.WithContextDialer(d.Dial))
	}
	if d.Dial == nil {
		d.Dial = dial.TCP
	}
	encrypted := certs.Dialer{Store: d.Store, Role: Datanode, Protocols: []string{"h2"}, AllowPlaintext: d.AllowPlaintext, Dial: d.Dial}
	return append(options, grpc.WithContextDialer(func(ctx context.Context, addr string) (net.Conn, error) {
		conn, err := encrypted.DialContext(ctx, addr)
		if errors.Is(err, certs.ErrPlaintext) {
			return nil, fmt.Errorf("%w. Start that datanode with a certificate that can serve, or meanwhile this process with --allow-plaintext", err)
		}
		return conn, err
	}))
}

// IsHandshakeTimeout reports whether an RPC failed because the server accepted the connection but
// did not complete the HTTP/2 handshake in time.
func IsHandshakeTimeout(err error) bool {
	text := status.Convert(err).Message()
	return strings.Contains(text, "reading server preface") && strings.Contains(text, "use of closed network connection")
}

// addTLSHint appends a hint about missing TLS flags to err, if err looks like a TLS mismatch.
func (d Dialer) addTLSHint(err error) error {
	lacks := ""
	switch st := status.Convert(err); {
	case st.Code() != codes.Unavailable:
	case strings.Contains(st.Message(), "tls: certificate required"):
		lacks = "; this process needs --cert and --key"
	case d.Store == nil && strings.Contains(st.Message(), "reading server preface") && !IsHandshakeTimeout(err):
		lacks = "; if that datanode uses TLS, this process needs --cacert, --cert and --key"
	}
	if lacks == "" {
		return err
	}
	return status.Error(codes.Unavailable, status.Convert(err).Message()+lacks)
}

func (d Dialer) tlsHintUnaryInterceptor(
	ctx context.Context, method string, request, reply any, conn *grpc.ClientConn,
	invoke grpc.UnaryInvoker, options ...grpc.CallOption,
) error {
	return d.addTLSHint(invoke(ctx, method, request, reply, conn, options...))
}

func (d Dialer) tlsHintStreamInterceptor(
	ctx context.Context, desc *grpc.StreamDesc, conn *grpc.ClientConn,
	method string, open grpc.Streamer, options ...grpc.CallOption,
) (grpc.ClientStream, error) {
	stream, err := open(ctx, desc, conn, method, options...)
	return stream, d.addTLSHint(err)
}
