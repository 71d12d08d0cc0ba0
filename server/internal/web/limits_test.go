package web

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/metasrv/metasrv/raftfsm/memnet"
	"github.com/metasrv/metasrv/server/internal/monitor"
)

// httpPort is an HTTP port in simulated time.
type httpPort struct {
	net  memnet.Net
	addr string
}

// onHTTPPort calls use for each HTTP port of a member.
func onHTTPPort(t *testing.T, use func(t *testing.T, p *httpPort)) {
	allowAll := func(_ string, next http.Handler) http.Handler { return next }
	checks := func() []monitor.CheckResult { return nil }
	for name, s := range map[string]func() *http.Server{
		"http": func() *http.Server {
			return NewServer(NewProbes(checks, checks, http.NotFoundHandler(), prometheus.NewRegistry(), allowAll))
		},
		"pprof": func() *http.Server { return NewProfiler(allowAll) },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				p, server := &httpPort{addr: "member:80"}, s()
				listener, err := p.net.Host(p.addr).Listen(p.addr)
				if err != nil {
					t.Fatal(err)
				}
				served := make(chan struct{})
				go func() {
					defer close(served)
					_ = server.Serve(listener)
				}()
				use(t, p)
				if err := server.Close(); err != nil {
					t.Error(err)
				}
				<-served
			})
		})
	}
}

func (p *httpPort) dial(t *testing.T) net.Conn {
	t.Helper()
	c, err := p.net.Host("caller:1").Dial(t.Context(), p.addr)
	if err != nil {
		t.Fatal(err)
	}
	return c
}

// ask sends a request and reads the response.
func ask(t *testing.T, c net.Conn, path string) {
	t.Helper()
	if _, err := fmt.Fprintf(c, "GET %s HTTP/1.1\r\nHost: member\r\n\r\n", path); err != nil {
		t.Fatal(err)
	}
	r, err := http.ReadResponse(bufio.NewReader(c), nil)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := io.Copy(io.Discard, r.Body); err != nil {
		t.Error(err)
	}
	_ = r.Body.Close()
}

// The connection of a caller that sends one byte per second must be closed.
func TestSlowHTTPRequestIsCutOff(t *testing.T) {
	onHTTPPort(t, func(t *testing.T, p *httpPort) {
		c := p.dial(t)
		defer c.Close()
		_, err := fmt.Fprint(c, "GET /livez HTTP/1.1\r\nHost: member\r\nContent-Length: 1000\r\n\r\n")
		sent := 0
		for ; err == nil && sent < 1000; sent++ {
			time.Sleep(time.Second)
			_, err = c.Write([]byte("x"))
		}
		if sent > 20 {
			t.Errorf("the member took a body for %d s", sent)
		}
	})
}

func TestLargeBodyMayTakeLongWhileItFlows(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		server := withLimits(&http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			_, err := io.Copy(io.Discard, r.Body)
			time.Sleep(2 * readTimeout)
			if err != nil || r.Context().Err() != nil {
				w.WriteHeader(http.StatusRequestTimeout)
			}
		})}, 10)
		p := &httpPort{addr: "member:80"}
		listener, err := p.net.Host(p.addr).Listen(p.addr)
		if err != nil {
			t.Fatal(err)
		}
		go func() { _ = server.Serve(listener) }()
		defer server.Close()
		p.net.Limit(200e3, []string{"caller"}, []string{p.addr})
		c := p.dial(t)
		defer c.Close()
		const size = 4 * bodyPartBytes
		_, _ = fmt.Fprintf(c, "POST / HTTP/1.1\r\nHost: member\r\nContent-Length: %d\r\n\r\n%s", size, make([]byte, size))
		response, err := http.ReadResponse(bufio.NewReader(c), nil)
		if err != nil {
			t.Fatal(err)
		}
		defer response.Body.Close()
		if response.StatusCode != http.StatusOK {
			t.Errorf("the response is %s", response.Status)
		}
	})
}

// Unused connections must be closed. Connections that are used once a minute must stay open.
func TestIdleHTTPConnectionIsClosed(t *testing.T) {
	onHTTPPort(t, func(t *testing.T, p *httpPort) {
		idle, used := p.dial(t), p.dial(t)
		defer idle.Close()
		defer used.Close()
		ask(t, idle, "/livez")
		for range 20 {
			ask(t, used, "/livez")
			time.Sleep(time.Minute)
		}
		_ = idle.SetReadDeadline(time.Now().Add(time.Second))
		if _, err := idle.Read(make([]byte, 1)); !errors.Is(err, io.EOF) {
			t.Errorf("a connection without a request for 20 min: %v", err)
		}
	})
}

// With many connections, a member must serve all requests, but keep only a few connections open.
func TestHTTPConnectionsAreBounded(t *testing.T) {
	onHTTPPort(t, func(t *testing.T, p *httpPort) {
		var conns []net.Conn
		for range 10 * maxIdleConns {
			c := p.dial(t)
			defer c.Close()
			ask(t, c, "/livez")
			conns = append(conns, c)
		}
		open := 0
		for _, c := range conns {
			_ = c.SetReadDeadline(time.Now().Add(time.Second))
			if _, err := c.Read(make([]byte, 1)); !errors.Is(err, io.EOF) {
				open++
			}
		}
		if open > maxIdleConns {
			t.Errorf("%d connections stay open, want at most %d", open, maxIdleConns)
		}
	})
}

// Idle connections to the HTTP port must not keep a probe out.
func TestOldestHTTPConnectionIsClosed(t *testing.T) {
	open := &httpConns{maxConns: 2}
	var far []net.Conn
	for range 3 {
		near, other := net.Pipe()
		defer near.Close()
		far = append(far, other)
		open.track(near, http.StateNew)
	}
	if _, err := far[0].Read(make([]byte, 1)); !errors.Is(err, io.EOF) || open.count() != 2 {
		t.Errorf("%d connections are open, and the first one has the error %v", open.count(), err)
	}
}

func TestIdleHTTPConnectionIsClosedBeforeAWatch(t *testing.T) {
	open := &httpConns{maxConns: 2}
	var conns []net.Conn
	for _, state := range []http.ConnState{http.StateActive, http.StateIdle, http.StateActive} {
		conn, _ := net.Pipe()
		defer conn.Close()
		conns = append(conns, conn)
		open.track(conn, http.StateNew)
		open.track(conn, state)
	}
	for i, conn := range conns {
		if closed := conn.SetDeadline(time.Time{}) != nil; closed != (i == 1) {
			t.Errorf("connection %d: closed is %t", i, closed)
		}
	}
}
