package server

import (
	"bufio"
	"fmt"
	"regexp"
	"slices"
	"testing"
)

// One of three members may stop at a time. Its reservation ends when it has restarted.
func TestMembersStopOneAtATime(t *testing.T) {
	t.Parallel()
	members := startThree(t)
	first := followerOf(members)
	second := members[slices.IndexFunc(members, func(s *Server) bool { return s != first })]
	awaitVerdict := func(call, want string) {
		t.Helper()
		eventually(t, call+" says "+want, func() bool {
			_, body := httpCallerOf(t, second).open(call)
			return regexp.MustCompile(want).MatchReader(bufio.NewReader(body))
		})
	}
	const yes = `"ok":\s*true`
	askSecond := "GET /v1/ok-to-stop?member_ids=" + second.cfg.NodeID
	awaitVerdict(askSecond, yes)
	awaitVerdict(askSecond+"&member_ids="+first.cfg.NodeID, "1 of 3 voters would be left")
	httpCallerOf(t, second).want("GET /v1/ok-to-stop?member_ids=m9", 404)

	awaitVerdict(fmt.Sprintf(`POST /v1/ok-to-stop {"member_ids": [%q], "duration_ms": 3600000, "holder": "a"}`, first.cfg.NodeID), yes)
	awaitVerdict(askSecond, "the stop of "+first.cfg.NodeID+" is reserved")
	if err := first.Close(); err != nil {
		t.Fatal(err)
	}
	first = startNamed(t, first.cfg)
	awaitVerdict(askSecond, yes)

	if err := first.Close(); err != nil {
		t.Fatal(err)
	}
	awaitVerdict(askSecond, first.cfg.NodeID+" is not ready")
}
