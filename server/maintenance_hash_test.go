package server

import (
	"testing"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// Each member must return the hashes of its own state, even a follower.
func TestHashIsTheMembersOwn(t *testing.T) {
	for name, m := range map[string]*testMemberServer{"leader": startLeader(t), "follower": startFollower(t)} {
		var resp *metasrvpb.HashResponse
		want := m.node.Hashes()
		eventually(t, "no event changes the state during the call", func() bool {
			want = m.node.Hashes()
			var err error
			if resp, err = metasrvpb.NewMaintenanceClient(m.conn).Hash(timeout(t), &metasrvpb.HashRequest{}); err != nil {
				t.Fatalf("%s: %v", name, err)
			}
			return m.node.Hashes().Index == want.Index
		})
		if resp.GetPresent().GetIndex() != want.Index || resp.GetPresent().GetHash() != want.Hash || resp.GetBuild() != want.Build {
			t.Errorf("%s: %v, want %+v", name, resp, want)
		}
		if e := resp.GetEarlier(); len(e) != 2 || e[0].GetIndex() != 128 || e[1].GetHash() != 7 {
			t.Errorf("%s: earlier hashes %v", name, e)
		}
	}
}
