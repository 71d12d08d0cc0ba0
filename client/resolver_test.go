package client

import (
	"context"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/test/bufconn"
)

const (
	movedMember  = "moved.test:3002"
	oldIP, newIP = "127.0.0.1", "127.0.0.2"
)

// staleDNS returns oldIP or err until expiry, and then newIP.
type staleDNS struct {
	expiry time.Time
	err    error
}

func (d staleDNS) LookupHost(context.Context, string) ([]string, error) {
	if time.Now().Before(d.expiry) {
		return []string{oldIP}, d.err
	}
	return []string{newIP}, nil
}

// connectToMovedMember returns a client that has begun to connect to movedMember. A server in
// memory has newIP, and oldIP drops all packets.
func connectToMovedMember(t *testing.T, dns staleDNS) (*Client, *grpc.ClientConn) {
	listener, server := bufconn.Listen(1<<16), grpc.NewServer()
	go server.Serve(listener)
	t.Cleanup(server.Stop)
	c, err := New(Config{Endpoints: []string{"service.test:3002"}, DialOptions: []grpc.DialOption{
		grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithContextDialer(func(ctx context.Context, addr string) (net.Conn, error) {
			if addr == newIP+":3002" {
				return listener.DialContext(ctx)
			}
			<-ctx.Done()
			return nil, ctx.Err()
		}),
	}})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	c.conns.dns.resolver = dns
	cc, release, err := c.conns.acquire(movedMember)
	if err != nil {
		t.Fatal(err)
	}
	defer release()
	cc.Connect()
	return c, cc
}

func TestMemberIsReachedSoonAfterDNSIsRight(t *testing.T) {
	for _, err := range []error{nil, &net.DNSError{Err: "no such host", IsNotFound: true}} {
		for staleFor := 100 * time.Millisecond; staleFor < 30*time.Second; staleFor += 3700 * time.Millisecond {
			synctest.Test(t, func(t *testing.T) {
				c, cc := connectToMovedMember(t, staleDNS{time.Now().Add(staleFor), err})
				c.members.markFailed(movedMember, true)
				time.Sleep(staleFor + 600*time.Millisecond)
				if state, follows := cc.GetState(), c.members.shouldFollowRedirect(movedMember); state != connectivity.Ready || !follows {
					t.Errorf("DNS was stale for %s (%v): the connection is %s; calls follow a redirect: %t", staleFor, err, state, follows)
				}
			})
		}
	}
}

func TestRemovedMemberIsNotDialledForever(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, cc := connectToMovedMember(t, staleDNS{expiry: time.Now().Add(time.Hour)})
		time.Sleep(DefaultIdleTimeout + time.Second)
		if state := cc.GetState(); state != connectivity.Shutdown {
			t.Errorf("the connection is %s", state)
		}
	})
}
