package logstore

import (
	"errors"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
)

// Raft stores a vote in two writes. If the second one is missing, the member must not vote in the
// new term for the candidate of an earlier one. Raft would not compare the logs.
func TestHalfAVoteIsNone(t *testing.T) {
	s, err := newStore(memoryLog{raft.NewInmemStore()}, "log", func(err error) { t.Error(err) })
	if err != nil {
		t.Fatal(err)
	}
	members := raft.Configuration{}
	for _, id := range []string{"a", "b", "c"} {
		members.Servers = append(members.Servers, raft.Server{ID: raft.ServerID(id), Address: raft.ServerAddress(id + ":1")})
	}
	err = errors.Join(
		s.StoreLogs([]*raft.Log{
			{Index: 1, Term: 1, Type: raft.LogConfiguration, Data: raft.EncodeConfiguration(members)},
			{Index: 2, Term: 3, Type: raft.LogNoop},
		}),
		s.SetUint64(KeyCurrentTerm, 3), s.SetUint64(KeyLastVoteTerm, 3), s.Set(keyLastVoteCand, []byte("a:1")),
		// Another candidate asks in term 4. The member stops before it has stored that candidate.
		s.SetUint64(KeyCurrentTerm, 4), s.SetUint64(KeyLastVoteTerm, 4),
	)
	if err != nil {
		t.Fatal(err)
	}
	_, voter := raft.NewInmemTransport("c:1")
	_, candidate := raft.NewInmemTransport("a:1")
	candidate.Connect("c:1", voter)
	c := raft.DefaultConfig()
	c.LocalID, c.Logger = "c", hclog.NewNullLogger()
	c.HeartbeatTimeout, c.ElectionTimeout = time.Hour, time.Hour // it is no candidate itself
	r, err := raft.NewRaft(c, &raft.MockFSM{}, RaftLog{s}, RaftLog{s}, raft.NewInmemSnapshotStore(), voter)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = r.Shutdown().Error() }()
	ask := func(term, lastTerm, lastIndex uint64) bool {
		var resp raft.RequestVoteResponse
		err := candidate.RequestVote("c", "c:1", &raft.RequestVoteRequest{
			RPCHeader: raft.RPCHeader{ProtocolVersion: 3, ID: []byte("a"), Addr: []byte("a:1")},
			Term:      term, LastLogTerm: lastTerm, LastLogIndex: lastIndex,
		}, &resp)
		if err != nil {
			t.Fatal(err)
		}
		return resp.Granted
	}
	if ask(4, 1, 1) {
		t.Error("a candidate whose log lacks an entry got the vote")
	}
	if !ask(5, 3, 2) {
		t.Error("no vote in the term after that")
	}
	if !ask(5, 3, 2) {
		t.Error("no vote for the same candidate again")
	}
}
