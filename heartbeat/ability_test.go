package heartbeat

import (
	"slices"
	"testing"

	"github.com/metasrv/metasrv/heartbeat/internal/registry"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

func TestAbilitiesAreRecordedWhenTheVersionRises(t *testing.T) {
	c := newCluster(t)
	v := &versioned{c, 3}
	s := NewSession(SessionConfig{Tracker: c.tracker, Proposer: v, Viewer: v, Barrier: c, Dispatcher: c.dispatcher, Logger: c.logger})
	t.Cleanup(s.Close)
	req := firstBeat(7, 1)
	req.Node.Abilities = []metasrvpb.Ability{metasrvpb.Ability_ABILITY_TTL, 99} // 99 is of a later release
	for _, want := range [][]metasrvpb.Ability{nil, req.Node.Abilities} {
		mustBeat(t, s, req)
		if record, err := Node(c.View(), 7); err != nil || !slices.Equal(record.Info.Abilities, want) || record.Incarnation != registry.FirstIncarnation {
			t.Errorf("at version %d the record is %v, %v", v.version, record, err)
		}
		req, v.version = &metasrvpb.HeartbeatRequest{Sequence: 2}, 4
	}
}
