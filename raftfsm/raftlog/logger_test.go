package raftlog

import (
	"bytes"
	"errors"
	"log/slog"
	"net"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/metasrv/metasrv/raftfsm/transport"
)

func TestRaftLogLines(t *testing.T) {
	var out bytes.Buffer
	l := New(slog.New(slog.NewTextHandler(&out, &slog.HandlerOptions{Level: slog.LevelDebug})))
	logger := l.With("peer", "b")
	for _, c := range []struct {
		write func()
		want  string
	}{
		{func() { logger.Error("failed", "error", "disk") }, `level=ERROR msg="raft: failed" peer=b error=disk`},
		{func() { logger.Info("took", "from", hclog.Fmt("%d of %d", 1, 2)) }, `level=INFO msg="raft: took" peer=b from="1 of 2"`},
		{func() { logger.Error("failed to heartbeat to", "error", transport.ErrDeposed) }, "level=DEBUG"},
		{func() { logger.Error("failed to pipeline appendEntries", "error", raft.ErrPipelineShutdown) }, "level=DEBUG"},
		{func() { logger.Error("failed to flush response", "error", syscall.EPIPE) }, "level=DEBUG"},
		{func() { logger.Error("failed to decode incoming command", "error", "bad byte") }, "level=ERROR"},
		{func() { logger.Warn("heartbeat timeout reached, starting election", "last-leader-id", "") }, "level=INFO"},
		{func() { logger.Warn("heartbeat timeout reached, starting election", "last-leader-id", "a") }, "level=WARN"},
	} {
		out.Reset()
		c.write()
		if !strings.Contains(out.String(), c.want) {
			t.Errorf("wrote %q, want %q", out.String(), c.want)
		}
	}
	l.Stop()
	out.Reset()
	logger.Error("failed to decode incoming command")
	if !strings.Contains(out.String(), "level=DEBUG") {
		t.Errorf("a line of the stop was written as %q", out.String())
	}
}

// Members are started one after the other. Before there is a metasrv leader, absent members are no
// error.
func TestAbsentMembersAreNoErrorBeforeTheFirstLeader(t *testing.T) {
	for _, leader := range []struct {
		name string
		seen func(hclog.Logger)
	}{
		{"lost", func(l hclog.Logger) { l.Warn("heartbeat timeout reached, starting election", "last-leader-id", "m2") }},
		{"led itself", func(l hclog.Logger) { l.Info("entering leader state", "leader", "m1") }},
	} {
		t.Run(leader.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var out bytes.Buffer
				logger := New(slog.New(slog.NewTextHandler(&out, nil))).With("member", "m1")
				candidate := func() string {
					out.Reset()
					logger.Info("entering candidate state", "node", "m1")
					return out.String()
				}
				elect := func(absent ...raft.ServerID) string {
					out.Reset()
					for _, id := range absent {
						logger.Error("failed to make requestVote RPC",
							"target", raft.Server{ID: id, Address: raft.ServerAddress("h:" + id)}, "error", "connection refused")
					}
					return out.String()
				}
				expect := func(name, got, want string) {
					t.Helper()
					if strings.Count(got, "\n") != min(len(want), 1) || !strings.Contains(got, want) {
						t.Errorf("%s: wrote %q, want %q", name, got, want)
					}
				}
				logger.Warn("heartbeat timeout reached, starting election", "last-leader-id", "")
				round := `level=INFO msg="raft: entering candidate state"`
				expect("a round that nothing is known of", candidate(), round)
				expect("first round", elect("m3", "m2"), "")
				both := `level=INFO msg="waiting for other members: m2 at h:m2, m3 at h:m3" member=m1`
				expect("second round", elect("m3", "m2"), both)
				expect("at once again", elect("m3", "m2")+elect("m3", "m2"), "")
				time.Sleep(absentMembersLogInterval)
				expect("5 s later", elect("m3", "m2"), both)
				expect("a round with absent members", candidate(), "")
				time.Sleep(2 * absentMembersLogInterval)
				expect("all were reached since", candidate(), round)
				elect("m3", "m2")
				leader.seen(logger)
				failed := `level=ERROR msg="raft: failed to make requestVote RPC"`
				expect("after a leader", elect("m3"), failed)
				expect("at once again", elect("m3"), "")
				expect("a round at once", candidate(), "")
				time.Sleep(repeatLogInterval)
				expect("10 s later", elect("m3"), failed)
				expect("a round 10 s later", candidate(), round)
			})
		})
	}
}

// A member that refuses the certificate of this one runs already. So the log has the error, and
// doesn't say that this member waits for others.
func TestRefusedCertificateIsAnError(t *testing.T) {
	var out bytes.Buffer
	logger := New(slog.New(slog.NewTextHandler(&out, nil)))
	for range 3 {
		logger.Error("failed to make requestVote RPC", "target", raft.Server{ID: "m2", Address: "h:m2"},
			"error", error(&net.OpError{Op: "remote error", Err: errors.New("tls: expired certificate")}))
	}
	if got := out.String(); strings.Count(got, "\n") != 1 || !strings.Contains(got, "level=ERROR") || !strings.Contains(got, "expired certificate") {
		t.Errorf("wrote %q", got)
	}
}

// Raft repeats its errors about an absent member. The log must have each of them at most once in
// repeatLogInterval.
func TestRepeatedErrorsAreSaidOnce(t *testing.T) {
	r := &repeatFilter{loggedAt: map[string]time.Time{}}
	now := time.Now()
	b, c := []any{"peer", raft.Server{ID: "b"}}, []any{"peer", raft.Server{ID: "c"}}
	for _, step := range []struct {
		msg   string
		args  []any
		after time.Duration
		again bool
	}{
		{"failed to heartbeat to", b, 0, false},
		{"failed to heartbeat to", b, time.Second, true},
		{"failed to heartbeat to", c, time.Second, false},
		{"failed to appendEntries to", b, time.Second, false},
		{"failed to heartbeat to", b, repeatLogInterval, false},
	} {
		if again := r.isRepeat(step.msg, step.args, now.Add(step.after)); again != step.again {
			t.Errorf("%s %v after %s: again is %v", step.msg, step.args, step.after, again)
		}
	}
}
