package main

import (
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	"github.com/metasrv/metasrv/auth"
	"github.com/metasrv/metasrv/internal/devtools/testwait"
	"github.com/metasrv/metasrv/internal/rpcspec"
)

// A command accepts --reason, --yes and --wait exactly if it makes an audited call, and each such
// call carries the reason.
func TestAuditedCommandsHaveCommonFlags(t *testing.T) {
	t.Parallel()
	var audited, explained atomic.Int32
	count := func(srv any, stream grpc.ServerStream, call *grpc.StreamServerInfo, next grpc.StreamHandler) error {
		if is, _ := auth.AuditPolicy(call.FullMethod, auth.Admin); is {
			audited.Add(1)
			if slices.Contains(metadata.ValueFromIncomingContext(stream.Context(), rpcspec.ReasonKey), "Störung") {
				explained.Add(1)
			}
		}
		return next(srv, stream)
	}
	s := startAnyServer(t, "abc", false, grpc.StreamInterceptor(count))
	root := newRoot()
	for path, args := range commandLines {
		if args == nil || path == "decision follow" { // it gives its own reasons
			continue
		}
		if path == "maintenance on" {
			args = nil // --reason replaces the argument
		}
		if path == "member ok-to-stop" {
			args = slices.Concat(args, []string{"--reserve", "1m"})
		}
		changes := commandAt(root, path).Flag("reason") != nil
		if changes {
			args = slices.Concat(args, []string{"--reason", "Störung", "--yes", "--wait=0"})
		}
		onTerminal(t, s, path, args)
		if calls, reasons := audited.Swap(0), explained.Swap(0); calls != reasons || changes != (calls > 0) {
			t.Errorf("metactl %s makes %d audited calls, %d with a reason; see changingCommands", path, calls, reasons)
		}
	}
}

func TestReasonReachesTheAuditLog(t *testing.T) {
	t.Parallel()
	endpoint, token := startWithAuth(t)
	if _, says, code := runApp(t, "config", "set", "repair-after", "1h", "--reason", "Störung 7", "--endpoints", endpoint, "--token-file", token); code != 0 {
		t.Fatal(says)
	}
	testwait.Poller{Timeout: time.Minute, Interval: 10 * time.Millisecond}.Until(t, "the audit log has the reason", func() bool {
		out, _, _ := runApp(t, "audit", "--endpoints", endpoint, "--token-file", token)
		return strings.Contains(out, "Störung 7")
	})
}

// All changes on this server stay pending, except that its node 1 writes for the group abc.
func TestWaitFollowsTheChange(t *testing.T) {
	t.Parallel()
	s := startAnyServer(t, "abc", false)
	for line, want := range map[string]string{
		"node drain 1":       "Procedure 1 goes on",
		"procedure cancel 1": "is up after 1ns: procedure 1 undoes its changes",
		"decision approve 1": "is up after 1ns: decision 1 is proposed",
		"decision get 1":     "is up after 1ns: decision 1 is proposed",
		"group elect abc 2":  "node 2 has not taken over",
		"group elect abc 1":  "",
		"decision reject 1":  "",
		"member promote abc": "",
	} {
		_, says, code := runApp(t, append(strings.Fields(line), "--wait", "1ns", "--endpoints", s.addr)...)
		if (code == 0) != (want == "") || !strings.Contains(says, want) {
			t.Errorf("%s: exit code %d, says %q", line, code, says)
		}
	}
}
