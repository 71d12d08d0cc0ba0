package heartbeat

import (
	"testing"

	"github.com/metasrv/metasrv/raftfsm/state"
)

// Most changes are in the key-value store, thousands a second, and concern no node. They must not
// take a view, because the state machine copies each page that it changes after a view was taken.
func TestChangesThatConcernNobodyTakeNoView(t *testing.T) {
	c := newCluster(t)
	s := c.session(t)
	mustBeat(t, s, firstBeat(1, 7))
	views := 0
	c.view = func() state.View {
		views++
		return c.Node.View()
	}
	next := c.dispatcher.revision.Load() + 1
	c.dispatcher.mu.Lock()
	defer c.dispatcher.mu.Unlock()
	err := c.dispatcher.processRevisions([]state.Revision{{Number: next, Changes: []state.Change{{Key: "kv/a", Value: []byte("1")}}}}, nil)
	if err != nil {
		t.Fatal(err)
	}
	if views > 0 || c.dispatcher.revision.Load() != next {
		t.Errorf("%d views were taken, and all is marked up to revision %d, want none and %d", views, c.dispatcher.revision.Load(), next)
	}
}
