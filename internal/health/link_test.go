package health

import (
	"strings"
	"testing"

	peerpb "github.com/metasrv/metasrv/proto/metasrv/peer/v1"
)

// A notice leaves the cluster healthy, so "metactl status --wait" would return at once.
func TestFaultyLinkNamesACommandThatShowsTheFault(t *testing.T) {
	for state, want := range map[peerpb.LinkState]string{
		peerpb.LinkState_LINK_STATE_STALLED: "ping -M do -s 1472 HOST",
		peerpb.LinkState_LINK_STATE_LOSSY:   "ip -s link",
		peerpb.LinkState_LINK_STATE_DOWN:    "nc -vz -w 3 HOST RAFT-PORT",
	} {
		p := MemberLinkFaulty("m1", []string{"m2"}, state)
		if p.command != want {
			t.Errorf("%s: the command is %q, want %q", state, p.command, want)
		}
		if strings.Contains(p.String(), "--wait") {
			t.Errorf("%s: the notice is %q", state, p)
		}
	}
}
