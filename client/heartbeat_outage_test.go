package client

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/certs/certstest"
)

// logLines collects log lines.
type logLines struct {
	mu     sync.Mutex
	buffer bytes.Buffer
}

func (l *logLines) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.buffer.Write(p)
}

// all returns the log lines that begin with prefix, in order.
func (l *logLines) all(prefix string) (lines []string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for line := range strings.Lines(l.buffer.String()) {
		if strings.HasPrefix(line, prefix) {
			lines = append(lines, strings.TrimSpace(line))
		}
	}
	return lines
}

// logger returns a logger that writes to l without the time.
func (l *logLines) logger() *slog.Logger {
	return slog.New(slog.NewTextHandler(l, &slog.HandlerOptions{ReplaceAttr: func(_ []string, a slog.Attr) slog.Attr {
		if a.Key == slog.TimeKey {
			return slog.Attr{}
		}
		return a
	}}))
}

func TestOutageIsLoggedNowAndThen(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var lines logLines
		o := outageLog{logger: lines.logger()}
		o.logRecovery("a") // there was no outage
		for range 25 {
			o.logFailure("a", errors.New("refused"))
			time.Sleep(time.Second)
		}
		o.logRecovery("b")
		o.logRecovery("b")
		o.logFailure("c", errors.New("gone"))
		down := `level=WARN msg="heartbeats don't reach metasrv" member=`
		want := []string{
			down + "a reason=refused", down + "a reason=refused", down + "a reason=refused",
			`level=INFO msg="heartbeats reach metasrv again" member=b`, down + "c reason=gone",
		}
		if got := lines.all(""); strings.Join(got, "\n") != strings.Join(want, "\n") {
			t.Errorf("logged\n%s\nwant\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
		}
	})
}

// First no member listens. Then a member starts, and later breaks its connections.
func TestOutageOfRealConnections(t *testing.T) {
	addr := deadAddr(t)
	var lines logLines
	c := dial(t, nil, addr)
	_, stop := beatFrom(t, c, func(cfg *HeartbeatConfig) { cfg.Logger = lines.logger() })
	down, back := `level=WARN msg="heartbeats don't reach metasrv"`, `level=INFO msg="heartbeats reach metasrv again"`
	eventually(t, "the outage is logged", func() bool { return len(lines.all(down)) > 0 })
	f := &fakeLeader{incarnation: 5, interval: 500 * time.Millisecond} // three missed intervals would be an outage
	m := startMemberAt(t, addr, func(m *fakeMember) { m.onStream(f.serve) })
	f.await(t, 2)
	eventually(t, "its end is logged", func() bool { return len(lines.all(back)) > 0 })
	m.stop()
	eventually(t, "the next outage is logged", func() bool { return len(lines.all(down)) > 1 })
	if err := stop(); err != nil {
		t.Error(err)
	}
	got := append(lines.all(down), lines.all(back)...)
	want := down + " node_id=7 member=" + addr + ` reason="connection refused"`
	if len(got) != 3 || got[0] != want || got[2] != back+" node_id=7 member="+addr {
		t.Errorf("logged\n%s", strings.Join(got, "\n"))
	}
}

// If a member has TLS and the node has none, the log says so.
func TestOutageForLackOfTLS(t *testing.T) {
	addr := serveTLS(t, certstest.New(t).Member("m1"))
	var lines logLines
	_, stop := beatFrom(t, dial(t, nil, addr), func(cfg *HeartbeatConfig) { cfg.Logger = lines.logger() })
	const down = `level=WARN msg="heartbeats don't reach metasrv"`
	eventually(t, "the outage is logged", func() bool { return len(lines.all(down)) > 0 })
	if err := stop(); err != nil {
		t.Error(err)
	}
	if got := lines.all(down)[0]; !strings.Contains(got, "if the cluster uses TLS, the client needs it too") {
		t.Errorf("logged %s", got)
	}
}

func TestBriefly(t *testing.T) {
	for message, want := range map[string]string{
		`connection error: desc = "transport: Error while dialing: dial tcp 127.0.0.1:3002: connect: connection refused"`: "connection refused",
		`connection error: desc = "transport: Error while dialing: dial tcp: lookup m1: no such host"`:                    "no such host",
		"name resolver error: lookup m1 on 127.0.0.1:53: no such host":                                                    "no such host",
		"error reading from server: EOF":        "EOF",
		"this member is not the metasrv leader": "this member is not the metasrv leader",
		"node 1: this member is stopping":       "node 1: this member is stopping",
		"connection error: desc = \"error reading server preface: read tcp 127.0.0.1:1->127.0.0.1:2: read: reset\"": "reset",
	} {
		if got := shortMessage(status.Error(codes.Unavailable, message)); got != want {
			t.Errorf("%s: %q, want %q", message, got, want)
		}
	}
	if got := shortMessage(context.Canceled); got != "context canceled" {
		t.Errorf("no status: %q", got)
	}
	refused := status.Error(codes.Unavailable, `connection error: desc = "transport: Error while dialing: dial tcp 10.0.0.1:3002: connect: connection refused"`)
	tried := attemptLog{{"10.0.0.1:3002", 25, refused}, {"10.0.0.2:3002", 25, refused}}
	if got := shortMessage(newError(rangeMethod, refused, tried)); got != "connection refused" {
		t.Errorf("a call with many attempts: %q", got)
	}
	if got := shortMessage(metasrv.ErrNotReady.With("not ready")); got != "not ready" {
		t.Errorf("metasrv error: %q", got)
	}
}
