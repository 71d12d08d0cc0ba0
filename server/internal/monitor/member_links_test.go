package monitor

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/metasrv/metasrv/internal/health"
	peerpb "github.com/metasrv/metasrv/proto/metasrv/peer/v1"
	"github.com/metasrv/metasrv/raftfsm"
)

// addLinks gives members the links of a text such as "ab=UP ba=DOWN".
func addLinks(members []raftfsm.Member, text string) {
	for link := range strings.FieldsSeq(text) {
		from := &members[link[0]-'a']
		state := peerpb.LinkState(peerpb.LinkState_value["LINK_STATE_"+link[3:]])
		from.Links = append(from.Links, &peerpb.Link{MemberId: link[1:2], State: state})
	}
}

func TestMemberThatRefusesTheLogHasNoFaultyLink(t *testing.T) {
	members := membersAt("10.0.0.1:3002", "10.0.0.2:3002", "10.0.0.3:3002")
	addLinks(members, "ab=STALLED ba=UP")
	conflict := health.LeaderLacksCommittedEntries("b", errors.New("entry 7 differs"))
	members[1].Report = &peerpb.MemberReport{Problems: health.ToProtos([]health.Problem{conflict})}
	if notices := linkNotices(&snapshot{members: members}); len(notices) > 0 {
		t.Errorf("the notices are %v", notices)
	}
}

func TestLinkNotices(t *testing.T) {
	for _, c := range []struct {
		name, links string
		silentC     time.Duration
		want        string
	}{
		{"a member has failed", "ab=UP ac=DOWN ba=UP bc=DOWN", time.Minute, ""},
		{"a member has just failed", "ab=UP ac=DOWN ba=UP bc=UP", 2 * time.Second, ""},
		{"only the leader misses a member", "ab=UP ac=DOWN ba=UP bc=UP", time.Minute, "the network between member a and member c is down, although the members run"},
		{"two followers miss each other", "ab=UP ac=UP bc=DOWN cb=DOWN", 0, "the network between member b and member c is down, although the members run"},
		{"one host loses packets", "ac=LOSSY bc=LOSSY ca=LOSSY cb=UP", 0, "the network between member c and members a and b loses packets"},
		{"large packets are dropped", "ab=STALLED ba=UP", 0, "the network between member a and member b passes small packets, but no log entries"},
	} {
		members := membersAt("10.0.0.1:3002", "10.0.0.2:3002", "10.0.0.3:3002")
		members[2].Silent = c.silentC
		addLinks(members, c.links)
		var got []string
		for _, notice := range linkNotices(&snapshot{members: members}) {
			description, _, _ := strings.Cut(notice.String(), ". ")
			got = append(got, description)
		}
		if strings.Join(got, "; ") != c.want {
			t.Errorf("%s: got %q, want %q", c.name, got, c.want)
		}
	}
}
