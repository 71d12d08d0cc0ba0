package timers

import (
	"cmp"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/raftfsm/memory"
	"github.com/metasrv/metasrv/raftfsm/state"
)

func TestNextTermContinuesATimer(t *testing.T) {
	key := Key{storagepb.TimerKind_TIMER_KIND_DATANODE_SILENT, 1}
	for name, test := range map[string]struct {
		secondTerm func(*Set)
		want       time.Duration
	}{
		"it lasts":              {func(s *Set) { s.Update(key, 7, time.Minute) }, 3 * time.Minute},
		"the term is too short": {func(*Set) {}, 2 * time.Minute},
		"it ends":               {func(s *Set) { s.Stop(key) }, time.Minute},
		"it begins again":       {func(s *Set) { s.Update(key, 8, time.Minute) }, time.Minute},
		"nobody sees it":        {func(*Set) { time.Sleep(2 * idleTimeout) }, time.Minute},
	} {
		synctest.Test(t, func(t *testing.T) {
			node, got := memory.New(NewApplier()), time.Duration(0)
			propose := func(cmd *storagepb.Timers) error {
				_, err := node.Propose(t.Context(), state.Proposal{Kind: storagepb.CommandKind_COMMAND_KIND_STORE_TIMERS, Payload: cmd})
				return err
			}
			oneMinute := func(s *Set) { got = s.Update(key, 7, time.Minute) }
			for _, term := range []func(*Set){oneMinute, test.secondTerm, oneMinute} {
				var s Set
				err := s.Load(node.View())
				term(&s)
				if err := cmp.Or(err, s.Store(false, propose), s.Store(false, func(*storagepb.Timers) error { return errors.New("stored twice") })); err != nil {
					t.Fatal(err)
				}
				time.Sleep(time.Hour) // an outage doesn't count
			}
			if got != test.want {
				t.Errorf("%s: the timer shows %s, want %s", name, got, test.want)
			}
		})
	}
}
