package client

import (
	"context"
	"testing"
	"time"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

func TestStopWaitsWhileAMemberRuns(t *testing.T) {
	for name, c := range map[string]struct {
		// play is what replaces the metasrv leader.
		play    func(*fakeMember)
		timeout time.Duration
		waits   bool
	}{
		"election":    {func(m *fakeMember) { m.follows("") }, 6 * time.Second, true},
		"slow member": {(*fakeMember).hangs, 6 * time.Second, true},
		"no deadline": {(*fakeMember).hangs, 0, false},
		"no member":   {nil, 6 * time.Second, false},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(t *testing.T) {
				m, _ := leaderMember(t)
				task := NewHeartbeatTask(dial(t, nil, deadAddr(t), m.addr), HeartbeatConfig{
					Peer: &metasrvpb.Peer{Id: 7, Addr: "h:1"}, NodeInfo: &metasrvpb.NodeInfo{StorageUuid: "s"}, Keeper: NewRegionKeeper(), Interval: time.Second,
				})
				go task.Run(t.Context())
				eventually(t, "the node has registered", func() bool { return task.Incarnation() != 0 })
				if m.stop(); c.play != nil {
					startMemberAt(t, m.addr, c.play)
				}
				ctx, began := t.Context(), time.Now()
				if c.timeout > 0 {
					limited, cancel := context.WithTimeout(ctx, c.timeout)
					defer cancel()
					ctx = limited
				}
				err := task.PrepareStop(ctx)
				if took := time.Since(began); err == nil || c.waits && took < c.timeout-time.Second || !c.waits && took > 4*time.Second {
					t.Errorf("the stop took %s: %v", took, err)
				}
			})
		})
	}
}
