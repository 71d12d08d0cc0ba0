//go:build !race

package capacity

import (
	"context"
	"math"
	"testing"
	"testing/synctest"
	"time"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/scheduler/history"
	"github.com/metasrv/metasrv/scheduler/moves"
)

// A datanode subtracts from a counter that was reset, so one heartbeat has nearly 2^63 writes. The
// datanodes are used to 40 % at most, and need no others.
func TestOneWrongCounterAddsNoDatanodes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFleet(t)
		intervals := history.New(f.term, history.NewStore())
		f.moves = moves.New(f.term)
		f.executing.run, f.balancing.run = func(context.Context) {}, func(context.Context) {}
		end := f.begin(intervals.Run, New(f.term, intervals.Node, f.servePlatform()).Run)
		first, wrong := f.nodes[0], time.Now().Add(time.Hour)
		first.OnReport = func(r *metasrvpb.HeartbeatRequest) {
			if f.report(first, r); !wrong.IsZero() && time.Now().After(wrong) {
				r.NodeStat.Wcus, wrong = math.MaxInt64, time.Time{}
			}
		}
		for time.Since(f.began) < 25*time.Hour {
			f.beat()
			select {
			case o := <-f.advised:
				f.follow(o)
			default:
			}
		}
		end()
		f.setRunning(&f.executing, false)
		f.setRunning(&f.balancing, false)
		if len(f.nodes) > defaultMinDatanodes {
			t.Errorf("a day later there are %d datanodes", len(f.nodes))
		}
	})
}
