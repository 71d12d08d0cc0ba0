package raftfsm

import (
	"bytes"
	"errors"
	"fmt"
	"slices"

	"github.com/hashicorp/raft"

	peerpb "github.com/metasrv/metasrv/proto/metasrv/peer/v1"
)

// A member whose disk is set back to an earlier image forgets entries that it has acknowledged. It
// can then help to elect a metasrv leader that lacks committed entries. Raft can't notice that, and
// would replace these entries on the members that still have them. So a member compares what a
// leader sends with the entries that it knows to be committed. If they conflict, it refuses that
// leader, keeps its log, and stays running to say so. An operator decides which history counts.

// conflict says that the metasrv leader of a term lacks entries that are committed.
type conflict struct {
	term uint64
	// committed is the last index that this member knew to be committed.
	committed uint64
	err       error
}

// Conflict returns an error if the metasrv leader lacks entries that this member knows to be
// committed. The member follows no leader and answers no linearizable reads then.
func (n *Node) Conflict() error {
	c := n.conflict.Load()
	if c == nil || n.fsm.Applied.Index() > c.committed { // a later leader had the entries
		return nil
	}
	return c.err
}

// checkLeaderLog returns an error if a request of a metasrv leader must not reach raft.
func (n *Node) checkLeaderLog(rpc raft.RPC) error {
	switch req := rpc.Command.(type) {
	case *raft.AppendEntriesRequest:
		positions := make([]logPosition, 0, 1+len(req.Entries))
		positions = append(positions, logPosition{req.PrevLogEntry, req.PrevLogTerm})
		for _, entry := range req.Entries {
			positions = append(positions, logPosition{entry.Index, entry.Term})
		}
		if err := n.checkPositions(string(req.ID), req.Term, positions); err != nil {
			return err
		}
		return n.checkCommands(req)
	case *raft.InstallSnapshotRequest:
		return n.checkPositions(string(req.ID), req.Term, []logPosition{{req.LastLogIndex, req.LastLogTerm}})
	}
	return nil
}

// checkPositions returns an error if entries in the log of the leader of a term contradict
// committed entries, or have done so before.
func (n *Node) checkPositions(leader string, term uint64, positions []logPosition) error {
	if c := n.conflict.Load(); c != nil && c.term == term {
		return c.err
	}
	list, applied := n.knownCommitted()
	i := slices.IndexFunc(positions, func(p logPosition) bool {
		return p.index > 0 && (applied.contradicts(p) || slices.ContainsFunc(list, p.contradicts))
	})
	if i < 0 {
		return nil
	}
	return n.refuseLeader(leader, term, positions[i])
}

// checkCommands returns an error if a leader sends another command for the position of a committed
// entry. A member that is set back also forgets its vote, so a term may have had two leaders. Raft
// would treat the two entries as equal.
func (n *Node) checkCommands(req *raft.AppendEntriesRequest) error {
	committed := n.lastCommitted()
	for _, sent := range req.Entries {
		if sent.Index > committed {
			break
		}
		var own raft.Log
		// Only commands are compared, because each founder writes its first configuration itself.
		if sent.Type == raft.LogCommand && n.store.GetLog(sent.Index, &own) == nil && own.Term == sent.Term && !bytes.Equal(own.Data, sent.Data) {
			return n.refuseLeader(string(req.ID), req.Term, logPosition{sent.Index, sent.Term})
		}
	}
	return nil
}

// lastCommitted returns the last index that this member knows to be committed.
func (n *Node) lastCommitted() uint64 {
	list, applied := n.knownCommitted()
	return max(list.last().index, applied.index)
}

// refuseLeader records that the leader of a term has an entry that conflicts with committed ones.
// It returns the error for the leader, or nil if raft refuses the leader anyway.
func (n *Node) refuseLeader(leader string, term uint64, entry logPosition) error {
	select {
	case <-n.started:
	default:
		return errors.New("this member is starting")
	}
	if term < n.raft.CurrentTerm() {
		return nil // a deposed leader may have entries that were never committed, and raft refuses it
	}
	committed := n.lastCommitted()
	c := &conflict{term: term, committed: committed, err: fmt.Errorf(
		"member %s has committed entries, up to entry %d, that the other members have lost, perhaps because a disk was set back to an earlier image. "+
			"It keeps them, and follows no metasrv leader that lacks them", n.cfg.MemberID, committed)}
	n.conflict.Store(c)
	n.log.Error("the metasrv leader lacks committed entries: keep all data folders, and run metactl status", "problem", c.err,
		"leader", leader, "term", term, "index", entry.index, "term_of_entry", entry.term)
	return c.err
}

// checkSnapshotSender returns an error if the metasrv leader must not replace the state of this
// member by a snapshot at an index. A snapshot doesn't show which entries it contains, so the
// leader is asked.
func (n *Node) checkSnapshotSender(index uint64) error {
	n.committed.doubtful.Store(max(index, n.committed.doubtful.Load()))
	if list, applied := n.knownCommitted(); len(list) == 0 && applied.index == 0 {
		return nil
	}
	select {
	case <-n.started:
	case <-n.ctx.Done():
		return n.ctx.Err()
	}
	term := n.raft.CurrentTerm()
	addr, id := n.raft.LeaderWithID()
	answer := n.askHistories(n.ctx, []Server{{ID: string(id), RaftAddr: string(addr)}})[0]
	if answer == nil || answer.GetMemberId() != string(id) {
		return fmt.Errorf("the metasrv leader %s doesn't answer at %s, so its snapshot can't be compared with the committed entries", id, addr)
	}
	var positions []logPosition
	for _, p := range answer.GetCommitted() {
		positions = append(positions, logPosition{p.GetIndex(), p.GetTerm()})
	}
	return n.checkPositions(string(id), term, positions)
}

// committedPositions returns the committed entries for a HistoryResponse.
func (n *Node) committedPositions() (positions []*peerpb.LogPosition) {
	for _, p := range *n.committed.list.Load() {
		positions = append(positions, &peerpb.LogPosition{Index: p.index, Term: p.term})
	}
	return positions
}
