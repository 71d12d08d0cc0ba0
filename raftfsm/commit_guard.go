package raftfsm

import (
	"bytes"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/hashicorp/raft"

	peerpb "github.com/metasrv/metasrv/proto/metasrv/peer/v1"
	"github.com/metasrv/metasrv/raftfsm/internal/fsm"
	"github.com/metasrv/metasrv/raftfsm/logstore"
)

// A member whose disk is rolled back to an older image loses entries that it has acknowledged. Its
// vote can elect a metasrv leader that lacks committed entries. Raft can't detect this, and would
// overwrite those entries on the remaining members.
//
// So each member compares a leader's entries with its own committed entries. On a conflict it
// rejects the leader, keeps its log, and stays up to report the problem. An operator decides which
// log to keep.

// logConflict records that the metasrv leader of the given term lacks committed entries.
type logConflict struct {
	term uint64
	// commitIndex is the last index that this member knew to be committed.
	commitIndex uint64
	err         error
}

// commitGuard refuses a metasrv leader whose log contradicts committed entries.
type commitGuard struct {
	id      string
	dataDir string
	log     *slog.Logger
	applied *fsm.AppliedState
	store   *logstore.Store
	file    *memberFile
	life    *lifecycle
	group   *raftGroup
	peers   *peerClient

	// positions is the in-memory copy of the file "committed": the index and term of recent
	// committed entries. recording serializes its changes.
	positions atomic.Pointer[committedList]
	recording sync.Mutex
	// snapshotIndex is the index of the last loaded snapshot or checkpoint. Log entries up to this
	// index are ignored, because they may be uncommitted leftovers that the snapshot has
	// superseded.
	snapshotIndex atomic.Uint64
	// conflict is set after a metasrv leader has contradicted a committed entry.
	conflict atomic.Pointer[logConflict]
}

// conflictError returns an error while the metasrv leader lacks entries that this member knows to
// be committed.
func (cg *commitGuard) conflictError() error {
	c := cg.conflict.Load()
	if c == nil || cg.applied.Index() > c.commitIndex { // resolved: a later leader had the committed entries
		return nil
	}
	return c.err
}

// checkLeaderLog returns an error if rpc, sent by a metasrv leader, contradicts committed entries.
// Such a request must not reach raft.
func (cg *commitGuard) checkLeaderLog(rpc raft.RPC) error {
	switch req := rpc.Command.(type) {
	case *raft.AppendEntriesRequest:
		positions := make([]logPosition, 0, 1+len(req.Entries))
		positions = append(positions, logPosition{req.PrevLogEntry, req.PrevLogTerm})
		for _, entry := range req.Entries {
			positions = append(positions, logPosition{entry.Index, entry.Term})
		}
		if err := cg.checkLeaderPositions(string(req.ID), req.Term, positions); err != nil {
			return err
		}
		return cg.checkCommittedDataMatches(req)
	case *raft.InstallSnapshotRequest:
		return cg.checkLeaderPositions(string(req.ID), req.Term, []logPosition{{req.LastLogIndex, req.LastLogTerm}})
	}
	return nil
}

// checkLeaderPositions returns an error if any of the given (index, term) pairs from the leader's
// log contradicts a committed entry. Once rejected, a leader stays rejected for the whole term.
func (cg *commitGuard) checkLeaderPositions(leader string, term uint64, positions []logPosition) error {
	if c := cg.conflict.Load(); c != nil && c.term == term {
		return c.err
	}
	list, applied := cg.committedAndAppliedPositions()
	i := slices.IndexFunc(positions, func(p logPosition) bool {
		return p.index > 0 && (applied.contradicts(p) || slices.ContainsFunc(list, p.contradicts))
	})
	if i < 0 {
		return nil
	}
	return cg.refuseLeader(leader, term, positions[i])
}

// checkCommittedDataMatches returns an error if an entry in req has the index and term of a
// committed entry, but different data. Raft compares only index and term, so it would miss the
// difference. Such entries arise if one term has two leaders, because a member with a rolled-back
// disk voted twice.
func (cg *commitGuard) checkCommittedDataMatches(req *raft.AppendEntriesRequest) error {
	committed := cg.lastCommittedIndex()
	for _, sent := range req.Entries {
		if sent.Index > committed {
			break
		}
		var own raft.Log
		// Compare only commands. The first configuration entry may differ between members, because
		// each initial member writes that entry itself.
		if sent.Type == raft.LogCommand && cg.store.GetLog(sent.Index, &own) == nil && own.Term == sent.Term && !bytes.Equal(own.Data, sent.Data) {
			return cg.refuseLeader(string(req.ID), req.Term, logPosition{sent.Index, sent.Term})
		}
	}
	return nil
}

// lastCommittedIndex returns the last index that this member knows to be committed.
func (cg *commitGuard) lastCommittedIndex() uint64 {
	list, applied := cg.committedAndAppliedPositions()
	return max(list.last().index, applied.index)
}

// refuseLeader records that the given entry in the leader's log conflicts with committed entries,
// and returns the error to send to the leader. For a stale term it just returns nil, because raft
// rejects the request anyway.
func (cg *commitGuard) refuseLeader(leader string, term uint64, entry logPosition) error {
	select {
	case <-cg.life.started:
	default:
		return errors.New("this member is starting")
	}
	if term < cg.group.raft.CurrentTerm() {
		return nil // a deposed leader may have entries that were never committed, and raft refuses it
	}
	committed := cg.lastCommittedIndex()
	c := &logConflict{term: term, commitIndex: committed, err: fmt.Errorf(
		"member %s has committed entries, up to entry %d, that the other members have lost, perhaps because a disk was set back to an earlier image. "+
			"It keeps them, and follows no metasrv leader that lacks them", cg.id, committed)}
	cg.conflict.Store(c)
	cg.log.Error("the metasrv leader lacks committed entries: keep all data folders, and run metactl status", "problem", c.err,
		"leader", leader, "term", term, "index", entry.index, "term_of_entry", entry.term)
	return c.err
}

// checkSnapshotSender returns an error if installing the metasrv leader's snapshot at index could
// lose committed entries. A snapshot doesn't list its entries, so checkSnapshotSender fetches the
// leader's committedList.
func (cg *commitGuard) checkSnapshotSender(index uint64) error {
	cg.recordApplied() // while termAt still reads the entries up to index
	cg.snapshotIndex.Store(max(index, cg.snapshotIndex.Load()))
	if list, applied := cg.committedAndAppliedPositions(); len(list) == 0 && applied.index == 0 {
		return nil
	}
	select {
	case <-cg.life.started:
	case <-cg.life.ctx.Done():
		return cg.life.ctx.Err()
	}
	term := cg.group.raft.CurrentTerm()
	addr, id := cg.group.raft.LeaderWithID()
	resp := cg.peers.fetchClusterInfos(cg.life.ctx, []Server{{ID: string(id), RaftAddr: string(addr)}})[0]
	if resp == nil || resp.GetMemberId() != string(id) {
		return fmt.Errorf("the metasrv leader %s doesn't answer at %s, so its snapshot can't be compared with the committed entries", id, addr)
	}
	var positions []logPosition
	for _, p := range resp.GetCommitted() {
		positions = append(positions, logPosition{p.GetIndex(), p.GetTerm()})
	}
	return cg.checkLeaderPositions(string(id), term, positions)
}

// committedPositions returns the indexes and terms of recent committed entries, in protobuf form.
func (cg *commitGuard) committedPositions() (positions []*peerpb.LogPosition) {
	for _, p := range *cg.positions.Load() {
		positions = append(positions, &peerpb.LogPosition{Index: p.index, Term: p.term})
	}
	return positions
}
