package e2e

import (
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"testing"
)

// The health status follows a new member from its addition to its promotion, in metactl status and
// at /v1/health.
func TestHealthOfANewMember(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	first := c.members[0]
	// metactl gets only the endpoint of an initial member, so it must find the new member by
	// itself.
	status := func() string { return statusAt(first) }
	overHTTP := func() string { return healthAt(first) }

	m4 := c.newcomer("m4")
	eventuallySays(t, func() string {
		out, _ := c.runMetactl("member", "add", "m4", "--raft-addr", m4.Raft) // it may be repeated
		return out
	}, "member m4 at ")
	eventuallySays(t, status, "degraded; 1 more member may fail", "member m4 has not ")
	eventuallySays(t, overHTTP, "degraded", "member m4 has not ")

	c.start(m4)
	c.connect(m4)
	eventuallySays(t, status, "healthy; 1 more member may fail", "notice  member m4 doesn't vote", "metactl member promote m4")
	eventuallySays(t, overHTTP, "healthy", "metactl member promote m4")

	c.kill(m4)
	eventuallySays(t, status, "degraded; 1 more member may fail", "metactl member remove m4")
	eventuallySays(t, overHTTP, "degraded", "metactl member remove m4")
}

// A member that waits to be added says so, and metactl status names it if it is an endpoint.
func TestHealthOfAMemberThatWaits(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	m4 := c.join("m4")
	add := "metactl member add m4 --raft-addr " + m4.Raft
	eventuallySays(t, func() string { return statusAt(m4, c.members[0]) }, "degraded; 1 more member may fail", add)
	eventuallySays(t, func() string { return healthAt(m4) }, "unavailable", "member m4 takes no part in the cluster", add)
}

// statusAt returns all that metactl status prints with these members as its endpoints.
func statusAt(members ...*member) string {
	out, _ := (&cluster{members: members}).status() // the output has the health status
	return out
}

// healthAt returns the health status at /v1/health of a member as text, or the error.
func healthAt(m *member) string {
	r, err := http.Get("http://" + m.HTTP + "/v1/health")
	if err != nil {
		return err.Error()
	}
	defer func() { _ = r.Body.Close() }()
	var v struct {
		State             string
		Problems, Notices []string
	}
	if err := json.NewDecoder(r.Body).Decode(&v); err != nil {
		return err.Error()
	}
	return fmt.Sprintln(v.State, v.Problems, v.Notices)
}

// eventuallySays waits until the text from ask has all parts.
func eventuallySays(t *testing.T, ask func() string, parts ...string) {
	t.Helper()
	last := ""
	defer func() {
		if t.Failed() {
			t.Logf("the last answer:\n%s", last)
		}
	}()
	eventually(t, fmt.Sprintf("the answer has %q", parts), func() bool {
		last = ask()
		for _, part := range parts {
			if !strings.Contains(last, part) {
				return false
			}
		}
		return true
	})
}
