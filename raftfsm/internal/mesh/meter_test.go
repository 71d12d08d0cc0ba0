package mesh

import (
	"strings"
	"testing"
	"time"

	peerpb "github.com/metasrv/metasrv/proto/metasrv/peer/v1"
)

// measure records pings: "." takes 30 ms, "L" is late, "e" is late but excused, "T" times out after
// a second, and "R" is refused after a quarter of a second.
func measure(pings string) *Meter {
	var m Meter
	now := time.Unix(0, 0)
	for _, ping := range pings {
		began := now
		switch ping {
		case '.':
			now = now.Add(30 * time.Millisecond)
			m.RecordResponse(began, now, false)
		case 'L', 'e':
			now = now.Add(260 * time.Millisecond)
			m.RecordResponse(began, now, ping == 'e')
		case 'T':
			now = now.Add(time.Second)
			m.RecordFailure(began, now, true)
		case 'R':
			now = now.Add(time.Second / 4)
			m.RecordFailure(began, now, false)
		}
	}
	return &m
}

func TestStateOfALink(t *testing.T) {
	const lossy = "...L..LL.L...LL"
	for _, c := range []struct {
		name, pings string
		want        peerpb.LinkState
	}{
		{"new", "..", peerpb.LinkState_LINK_STATE_UNSPECIFIED},
		{"some loss", "...L....L...L.....L", peerpb.LinkState_LINK_STATE_UP},
		{"much loss", lossy, peerpb.LinkState_LINK_STATE_LOSSY},
		{"a calm moment", lossy + strings.Repeat(".", 25), peerpb.LinkState_LINK_STATE_LOSSY},
		{"calm again", lossy + strings.Repeat(".", windowSize), peerpb.LinkState_LINK_STATE_UP},
		{"a longer route", "..." + strings.Repeat("L", 20), peerpb.LinkState_LINK_STATE_UP},
		{"a large transfer", strings.ReplaceAll(lossy, "L", "e"), peerpb.LinkState_LINK_STATE_UP},
		{"one timeout", "...T", peerpb.LinkState_LINK_STATE_UP},
		{"cut", "...TT", peerpb.LinkState_LINK_STATE_DOWN},
		{"stopped", "...RRRRRR", peerpb.LinkState_LINK_STATE_DOWN},
		{"restarted", "...RRRRRRRR.", peerpb.LinkState_LINK_STATE_UP},
		{"just back after cuts", "...TTTT.RRRR.TTTT.RRRR.", peerpb.LinkState_LINK_STATE_UNSPECIFIED},
		{"settled after a cut", "...TTTT" + strings.Repeat(".", 170), peerpb.LinkState_LINK_STATE_UP},
		{"repeated timeouts", "...T.T.T.", peerpb.LinkState_LINK_STATE_LOSSY},
	} {
		if got := measure(c.pings).State(); got != c.want {
			t.Errorf("%s: %s, want %s", c.name, got, c.want)
		}
	}
}

func TestLatePingsDoNotLengthenTheRoundTrip(t *testing.T) {
	if got := measure("L..LT.L..").RoundTrip(); got != 30*time.Millisecond {
		t.Errorf("the round trip is %s", got)
	}
}
