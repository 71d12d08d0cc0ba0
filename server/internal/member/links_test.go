package member

import (
	"fmt"
	"testing"

	peerpb "github.com/metasrv/metasrv/proto/metasrv/peer/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

func TestMajorityRoundTrip(t *testing.T) {
	const up, lossy, down = peerpb.LinkState_LINK_STATE_UP, peerpb.LinkState_LINK_STATE_LOSSY, peerpb.LinkState_LINK_STATE_DOWN
	type peer struct {
		voter bool
		us    uint64
		state peerpb.LinkState
	}
	for name, test := range map[string]struct {
		voter bool
		peers []peer
		want  uint64
	}{
		"three voters":         {true, []peer{{true, 90, up}, {true, 2, up}}, 2},
		"four voters":          {true, []peer{{true, 90, up}, {true, 2, up}, {true, 30, up}}, 30},
		"five voters":          {true, []peer{{true, 90, up}, {true, 2, up}, {true, 30, lossy}, {true, 80, up}}, 30},
		"the near one is down": {true, []peer{{true, 90, up}, {true, 2, down}}, 90},
		"a stalled link":       {true, []peer{{true, 90, up}, {true, 2, peerpb.LinkState_LINK_STATE_STALLED}}, 90},
		"both are down":        {true, []peer{{true, 90, down}, {true, 2, down}}, 0},
		"a near non-voter":     {true, []peer{{true, 90, up}, {true, 80, up}, {false, 1, up}}, 80},
		"the only voter":       {true, []peer{{false, 1, up}}, 0},
		"no voter":             {false, []peer{{true, 1, up}, {true, 2, up}, {true, 3, up}}, 0},
	} {
		from := &metasrvpb.Member{Id: "own", Voter: test.voter}
		members := []*metasrvpb.Member{from}
		var links []*peerpb.Link
		for i, p := range test.peers {
			members = append(members, &metasrvpb.Member{Id: fmt.Sprint(i), Voter: p.voter})
			links = append(links, &peerpb.Link{MemberId: fmt.Sprint(i), RoundTripUs: p.us, State: p.state})
		}
		from.Links = linkInfos(links)
		if got := majorityRoundTrip(from, members); got != test.want {
			t.Errorf("%s: got %d, want %d", name, got, test.want)
		}
	}
}
