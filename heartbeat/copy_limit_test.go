package heartbeat

import (
	"testing"

	"github.com/metasrv/metasrv"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

func TestResponsesHaveTheLimitOfCopies(t *testing.T) {
	c := newCluster(t)
	s := c.session(t)
	if got := mustBeat(t, s, firstBeat(1, 77)).GetCopyBytesPerSecond(); got != 0 {
		t.Errorf("the limit is %d before any is set", got)
	}
	byNode := map[metasrv.NodeID]uint64{}
	for i, step := range []struct {
		node                metasrv.NodeID
		limit, others, want uint64
	}{
		{node: 1, limit: 500, others: 70, want: 500},
		{node: 1, limit: 600, others: 70, want: 600},
		{node: 2, limit: 600, others: 70, want: 70},
		{node: 2, limit: 600, others: 80, want: 80},
		{node: 1, limit: 0, others: 80, want: 0},
	} {
		byNode[step.node] = step.limit
		s.cfg.Tracker.SetCopyRateLimits(byNode, step.others)
		clear(byNode) // the caller keeps the map
		resp := mustBeat(t, s, &metasrvpb.HeartbeatRequest{Sequence: uint64(i + 2), Incarnation: 1})
		if got, repeated := resp.GetCopyBytesPerSecond(), s.HeaderOnlyResponse().GetCopyBytesPerSecond(); got != step.want || repeated != step.want {
			t.Errorf("%+v: the response has %d, and the repeated got %d", step, got, repeated)
		}
	}
}
