package influx

import (
	"bufio"
	"bytes"
	"compress/gzip"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/metasrv/metasrv"

	"github.com/metasrv/metasrv/examples/tsdb/frontend/cluster"
)

func serve(t *testing.T, cfg Config) *httptest.Server {
	t.Helper()
	mux := http.NewServeMux()
	store := &slowStore{tables: map[metasrv.TableName]*cluster.Table{}, many: make(chan struct{})}
	close(store.many)
	cfg.DefaultSchema = "public"
	New(store, cfg).Register(mux)
	server := httptest.NewServer(mux)
	t.Cleanup(server.Close)
	return server
}

// upload begins a request and sends a part of its body, which never ends. It returns the
// connection.
func upload(t *testing.T, server *httptest.Server, path, encoding, part string) net.Conn {
	t.Helper()
	conn, err := net.Dial("tcp", server.Listener.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close() })
	_, err = fmt.Fprintf(conn, "POST %s HTTP/1.1\r\nHost: tsdb\r\nContent-Type: application/x-www-form-urlencoded\r\n"+
		"Content-Encoding: %s\r\nContent-Length: %d\r\n\r\n%s", path, encoding, len(part)+1, part)
	if err != nil {
		t.Fatal(err)
	}
	return conn
}

// TestManyLargeBodies checks that the bodies that wait for their ends occupy a limited memory.
// Further large bodies are refused with a retry delay, and small writes go on.
func TestManyLargeBodies(t *testing.T) {
	const size, bodies = 16 << 20, 10
	var part bytes.Buffer // compressed, so that the test is fast
	z := gzip.NewWriter(&part)
	if _, err := io.WriteString(z, strings.Repeat("#", size)); err != nil {
		t.Fatal(err)
	}
	if err := z.Flush(); err != nil {
		t.Fatal(err)
	}
	server := serve(t, Config{})
	responses := make(chan *http.Response, bodies)
	var uploads []net.Conn
	var reading sync.WaitGroup
	defer reading.Wait()
	for range bodies {
		conn := upload(t, server, "/write", "gzip", part.String())
		uploads = append(uploads, conn)
		reading.Go(func() {
			if resp, err := http.ReadResponse(bufio.NewReader(conn), nil); err == nil {
				_ = resp.Body.Close()
				responses <- resp
			}
		})
	}
	defer func() {
		for _, conn := range uploads {
			_ = conn.Close()
		}
	}()
	const refused = 3 // with fewer than eight bodies, small writes still fit
	for i := range refused {
		select {
		case resp := <-responses:
			if after, err := strconv.Atoi(resp.Header.Get("Retry-After")); resp.StatusCode != http.StatusServiceUnavailable || err != nil || after < 1 {
				t.Errorf("response to a large body: %s, Retry-After %q", resp.Status, resp.Header.Get("Retry-After"))
			}
		case <-time.After(time.Minute):
			t.Fatalf("%d of %d bodies of %d bytes were refused, want %d", i, bodies, size, refused)
		}
	}
	resp, err := http.Post(server.URL+"/write", "text/plain", strings.NewReader("cpu,host=a busy=1 1"))
	if err != nil {
		t.Fatal(err)
	}
	_ = resp.Body.Close()
	if resp.StatusCode != http.StatusNoContent {
		t.Errorf("small write beside large bodies: %s", resp.Status)
	}
}

// TestLargeBody checks that a body above the limit is refused before it arrives, if its length is
// known. The response says what to send instead.
func TestLargeBody(t *testing.T) {
	server := serve(t, Config{MaxBody: 10, BodyTimeout: time.Hour})
	conn := upload(t, server, "/write", "identity", "cpu busy=1")
	if err := conn.SetReadDeadline(time.Now().Add(time.Minute)); err != nil {
		t.Fatal(err)
	}
	resp, err := http.ReadResponse(bufio.NewReader(conn), nil)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = resp.Body.Close() }()
	text := make([]byte, resp.ContentLength)
	if _, err := io.ReadFull(resp.Body, text); err != nil {
		t.Fatal(err)
	}
	const want = `{"error":"the body has more than 10 bytes: send its lines in several requests"}` + "\n"
	if resp.StatusCode != http.StatusRequestEntityTooLarge || string(text) != want {
		t.Errorf("%s: %s", resp.Status, text)
	}
}

// TestBodyThatNeverEnds checks that a client that stops sending gets a response. Then the server
// closes the connection, because it can't tell the rest of the body from another request.
func TestBodyThatNeverEnds(t *testing.T) {
	for name, c := range map[string]struct {
		path, encoding, part string
		status               int
	}{
		"text":                  {"/write", "identity", "cpu ", http.StatusRequestTimeout},
		"before the first byte": {"/write", "identity", "", http.StatusRequestTimeout},
		"before a gzip header":  {"/write", "gzip", "", http.StatusRequestTimeout},
		"within a gzip header":  {"/write", "gzip", "\x1f\x8b", http.StatusRequestTimeout},
		"form":                  {"/query", "identity", "q=SHOW", http.StatusBadRequest},
	} {
		t.Run(name, func(t *testing.T) {
			server := serve(t, Config{BodyTimeout: 50 * time.Millisecond})
			conn := upload(t, server, c.path, c.encoding, c.part)
			if err := conn.SetReadDeadline(time.Now().Add(time.Minute)); err != nil {
				t.Fatal(err)
			}
			from := bufio.NewReader(conn)
			resp, err := http.ReadResponse(from, nil)
			if err != nil {
				t.Fatal(err)
			}
			if _, err := io.Copy(io.Discard, resp.Body); err != nil {
				t.Error(err)
			}
			_ = resp.Body.Close()
			if resp.StatusCode != c.status {
				t.Errorf("response to a body that never ends: %s, want %d", resp.Status, c.status)
			}
			if _, err := from.ReadByte(); !errors.Is(err, io.EOF) {
				t.Errorf("the connection after the response: %v, want its end", err)
			}
		})
	}
}
