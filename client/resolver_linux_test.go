package client

import (
	"context"
	"net"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
)

// memberName is the host name that the DNS server of serveName knows.
const memberName = "member.test"

// serveName starts a DNS server on loopback that knows only memberName. point sets the addresses of
// the name. use makes a client ask this server.
func serveName(t *testing.T) (point func(ips ...string), use func(*Config)) {
	t.Helper()
	server, err := net.ListenPacket("udp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	var addresses atomic.Pointer[[]string]
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		for query := make([]byte, 512); ; {
			n, from, err := server.ReadFrom(query)
			if err != nil {
				return
			}
			_, _ = server.WriteTo(dnsResponse(query[:n], *addresses.Load()), from)
		}
	}()
	t.Cleanup(func() {
		_ = server.Close()
		<-ended
	})
	asks := &net.Resolver{PreferGo: true, Dial: func(ctx context.Context, _, _ string) (net.Conn, error) {
		return (&net.Dialer{}).DialContext(ctx, "udp", server.LocalAddr().String())
	}}
	dialer := &net.Dialer{Resolver: asks}
	return func(ips ...string) { addresses.Store(&ips) }, func(cfg *Config) {
		cfg.DialOptions = []grpc.DialOption{
			grpc.WithTransportCredentials(insecure.NewCredentials()),
			grpc.WithResolvers(dnsResolverBuilder{resolver: asks, minInterval: cfg.MaxBackoff}),
			grpc.WithContextDialer(func(ctx context.Context, addr string) (net.Conn, error) { return dialer.DialContext(ctx, "tcp", addr) }),
		}
	}
}

// dnsResponse returns the DNS response to a query. It has the addresses if the query asks for the
// IPv4 addresses of memberName.
func dnsResponse(query []byte, ips []string) []byte {
	const header, typeA = 12, 1
	end := header
	var labels []string
	for query[end] != 0 {
		size := int(query[end])
		labels = append(labels, string(query[end+1:end+1+size]))
		end += 1 + size
	}
	end += 5 // the final 0, the type and the class
	response := slices.Clone(query[:end])
	copy(response[2:header], []byte{0x81, 0x80, 0, 1, 0, 0, 0, 0, 0, 0}) // a response with one question
	if strings.Join(labels, ".") == memberName && query[end-3] == typeA {
		response[7] = byte(len(ips))
		for _, ip := range ips { // the name of the question, type, class, time to live of 0, address
			response = append(response, 0xc0, header, 0, typeA, 0, 1, 0, 0, 0, 0, 0, 4)
			response = append(response, net.ParseIP(ip).To4()...)
		}
	}
	return response
}

// A member moves to another machine, and keeps its host name. Clients find it there at once.
func TestMemberMovesWithItsName(t *testing.T) {
	point, use := serveName(t)
	point("127.0.0.1")
	members := newFakeCluster()
	first := startMember(t)
	members.lead(first)
	_, port, err := net.SplitHostPort(first.addr)
	if err != nil {
		t.Fatal(err)
	}
	cl := dial(t, use, net.JoinHostPort(memberName, port))
	if _, err := put(t.Context(), cl, "before"); err != nil {
		t.Fatal(err)
	}
	first.stop()
	startMemberAt(t, net.JoinHostPort("127.0.0.2", port), members.lead)
	point("127.0.0.2")
	if _, err := put(t.Context(), cl, "after"); err != nil {
		t.Error(err)
	}
}

// A name has the addresses of several members. The first one accepts connections and hangs, as a
// stopped process does.
func TestMemberOfNameHangs(t *testing.T) {
	point, use := serveName(t)
	hanging, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = hanging.Close() })
	_, port, err := net.SplitHostPort(hanging.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	startMemberAt(t, net.JoinHostPort("127.0.0.2", port), newFakeCluster().lead)
	point("127.0.0.1", "127.0.0.2")
	if _, err := put(t.Context(), dial(t, use, net.JoinHostPort(memberName, port)), "k"); err != nil {
		t.Error(err)
	}
}
