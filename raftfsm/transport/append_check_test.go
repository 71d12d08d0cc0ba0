package transport

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/metasrv/metasrv/raftfsm/peernet"
)

// entriesOf returns consecutive entries with the given terms.
func entriesOf(first uint64, terms ...uint64) []*raft.Log {
	var entries []*raft.Log
	for i, term := range terms {
		entries = append(entries, &raft.Log{Index: first + uint64(i), Term: term})
	}
	return entries
}

// A member refuses entries that can't come from one log. It commits no entry that the request does
// not cover. Both hold whatever build the sender runs.
func TestReceivedEntriesAreChecked(t *testing.T) {
	for name, test := range map[string]struct {
		req     raft.AppendEntriesRequest
		commits uint64
		refused bool
	}{
		"commit index behind the entries":  {req: raft.AppendEntriesRequest{Term: 3, PrevLogEntry: 4, PrevLogTerm: 2, Entries: entriesOf(5, 3, 3), LeaderCommitIndex: 5}, commits: 5},
		"commit index above the entries":   {req: raft.AppendEntriesRequest{Term: 3, PrevLogEntry: 4, PrevLogTerm: 2, Entries: entriesOf(5, 3), LeaderCommitIndex: 9}, commits: 5},
		"commit index without entries":     {req: raft.AppendEntriesRequest{Term: 3, PrevLogEntry: 4, PrevLogTerm: 2, LeaderCommitIndex: 9}, commits: 4},
		"term falls":                       {req: raft.AppendEntriesRequest{Term: 3, PrevLogEntry: 4, PrevLogTerm: 2, Entries: entriesOf(5, 3, 2)}, refused: true},
		"term falls behind the previous":   {req: raft.AppendEntriesRequest{Term: 3, PrevLogEntry: 4, PrevLogTerm: 2, Entries: entriesOf(5, 1)}, refused: true},
		"term is above that of the leader": {req: raft.AppendEntriesRequest{Term: 3, PrevLogEntry: 4, PrevLogTerm: 2, Entries: entriesOf(5, 3, 4)}, refused: true},
		"an entry is missing":              {req: raft.AppendEntriesRequest{Term: 3, PrevLogEntry: 4, PrevLogTerm: 2, Entries: entriesOf(6, 3)}, refused: true},
	} {
		t.Run(name, func(t *testing.T) {
			a, b := testTransports(t, time.Second)
			responded := make(chan error, 1)
			// The inner transport sends the same requests as a member of an older build.
			go func() {
				responded <- a.NetworkTransport.AppendEntries("b", peernet.Target("b", "b:1"), &test.req, &raft.AppendEntriesResponse{})
			}()
			select {
			case rpc := <-b.Consumer():
				if test.refused {
					t.Error("raft was given the request")
				}
				if req, ok := rpc.Command.(*raft.AppendEntriesRequest); !ok || req.LeaderCommitIndex != test.commits {
					t.Errorf("raft was given %+v, want the commit index %d", rpc.Command, test.commits)
				}
				rpc.Respond(&raft.AppendEntriesResponse{}, nil)
				<-responded
			case err := <-responded:
				if !test.refused || err == nil || !strings.Contains(err.Error(), "two logs") {
					t.Errorf("the answer is %v", err)
				}
			}
		})
	}
}

// A member sends no entries for a term that it has left, because its log may have changed while
// raft read them.
func TestEntriesOfAnEarlierTermAreNotSent(t *testing.T) {
	a, _ := testTransports(t, time.Second)
	a.SetTerm(func() uint64 { return 4 })
	req := &raft.AppendEntriesRequest{Term: 3, PrevLogEntry: 4, PrevLogTerm: 2, Entries: entriesOf(5, 3)}
	if err := a.AppendEntries("b", "b:1", req, &raft.AppendEntriesResponse{}); !errors.Is(err, ErrTermOver) {
		t.Errorf("the answer is %v", err)
	}
}
