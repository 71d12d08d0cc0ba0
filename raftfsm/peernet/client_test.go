package peernet

import (
	"context"
	"errors"
	"net"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	peerpb "github.com/metasrv/metasrv/proto/metasrv/peer/v1"
	"github.com/metasrv/metasrv/raftfsm/memnet"
)

// A refusal is a response, so the client doesn't repeat the request. It may be from the wrong
// member, so the next request dials again.
func TestRefusedRequestIsSentOnce(t *testing.T) {
	var asked, dialled atomic.Int32
	refuse := func(context.Context, *peerpb.Request) *peerpb.Response {
		asked.Add(1)
		return &peerpb.Response{Error: "refused"}
	}
	peers := &Client{
		timeout: time.Minute,
		idle:    make(map[string][]net.Conn),
		dial: func(context.Context, string) (net.Conn, error) {
			dialled.Add(1)
			near, far := net.Pipe()
			go Serve(t.Context(), far, refuse)
			return near, nil
		},
	}
	defer peers.Close()
	for range 3 {
		if _, err := peers.Call(t.Context(), "b:1", &peerpb.Request{}); err == nil || err.Error() != "refused" {
			t.Errorf("the refusal is %v", err)
		}
	}
	if asked.Load() != 3 || dialled.Load() != 3 {
		t.Errorf("3 requests were sent %d times on %d connections, want 3 on 3", asked.Load(), dialled.Load())
	}
}

// A large response over a slow link may take longer than others.
func TestAskWithin(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		peers := NewClient(func(context.Context, string) (net.Conn, error) {
			near, far := net.Pipe()
			go Serve(t.Context(), far, func(context.Context, *peerpb.Request) *peerpb.Response {
				time.Sleep(10 * time.Second)
				return &peerpb.Response{}
			})
			return near, nil
		}, 2*time.Second)
		defer peers.Close()
		if _, err := peers.Call(t.Context(), "b:1", &peerpb.Request{}); !errors.Is(err, os.ErrDeadlineExceeded) {
			t.Errorf("a request has no limit (error: %v)", err)
		}
		if _, err := peers.CallWithTimeout(t.Context(), 20*time.Second, "b:1", &peerpb.Request{}); err != nil {
			t.Errorf("a request within 20 s fails after 10 s: %v", err)
		}
	})
}

func TestLargeMessagesPassASlowLink(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var network memnet.Net
		network.Limit(slowestLinkRate*2, []string{"a", "b"}, []string{"a", "b"})
		listener, err := network.Host("b").Listen("b:1")
		if err != nil {
			t.Fatal(err)
		}
		echo := func(_ context.Context, r *peerpb.Request) *peerpb.Response {
			return &peerpb.Response{Caller: &peerpb.CallerResponse{Ip: r.GetTo()}}
		}
		go func() {
			if conn, err := listener.Accept(); err == nil {
				Serve(t.Context(), conn, echo)
			}
		}()
		peers := NewClient(network.Host("a").Dial, time.Second)
		defer peers.Close()
		large := strings.Repeat("x", maxMessageBytes-100)
		response, err := peers.Call(t.Context(), "b:1", &peerpb.Request{To: large})
		if err != nil || response.GetCaller().GetIp() != large {
			t.Errorf("got %d bytes back: %v", len(response.GetCaller().GetIp()), err)
		}
	})
}
