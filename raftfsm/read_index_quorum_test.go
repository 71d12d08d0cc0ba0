package raftfsm

import (
	"testing"

	"github.com/hashicorp/raft"
)

// The voters that a metasrv leader asks must suffice for a majority, even if the leader has no vote
// itself.
func TestReadIndexAsksAMajority(t *testing.T) {
	voters := func(ids ...raft.ServerID) (v []raft.Server) {
		for _, id := range ids {
			v = append(v, raft.Server{ID: id})
		}
		return v
	}
	for _, c := range []struct {
		voters       []raft.Server
		others, need int
	}{
		{voters("a"), 0, 0},
		{voters("a", "b"), 1, 1},
		{voters("a", "b", "c"), 2, 1},
		{voters("a", "b", "c", "d", "e"), 4, 2},
		{voters("b"), 1, 1},
		{voters("b", "c", "d"), 3, 2},
	} {
		others, need := otherVotersForQuorum(c.voters, "a")
		if len(others) != c.others || need != c.need {
			t.Errorf("%v: %d of %v, want %d of %d", c.voters, need, others, c.need, c.others)
		}
	}
}
