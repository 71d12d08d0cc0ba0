package sim

import (
	"fmt"
	"maps"
	"sync"

	"github.com/metasrv/metasrv/raftfsm/logstore"
)

// logMatching checks the Log Matching property of raft: if two logs have an entry with the same
// index and term, this entry and all entries before it are the same. It checks each write, because
// a wrong entry may be replaced before a member executes it.
type logMatching struct {
	mu sync.Mutex
	// written has every entry that was ever written.
	written map[entryID]writtenEntry
	// terms has the terms of the entries in each folder's log.
	terms map[string]map[uint64]uint64
	// current has the current term of the member with each folder.
	current map[string]uint64
}

type entryID struct{ index, term uint64 }

type writtenEntry struct {
	data string
	// before is the term of the previous entry, or 0 if it is unknown.
	before uint64
}

// copied records that a folder was copied.
func (l *logMatching) copied(to, from string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if terms := l.terms[from]; terms != nil {
		l.terms[to], l.current[to] = maps.Clone(terms), l.current[from]
	}
}

// note records a successful call to the log in a folder. It returns what is wrong with the log
// after the call, or "".
func (l *logMatching) note(folder string, call logstore.Call) (wrong string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.written == nil {
		l.written, l.terms, l.current = make(map[entryID]writtenEntry), make(map[string]map[uint64]uint64), make(map[string]uint64)
	}
	own := l.terms[folder]
	if own == nil {
		own = make(map[uint64]uint64)
		l.terms[folder] = own
	}
	for index := range own {
		if call.Kind == logstore.DropEntries && call.First <= index && index <= call.Last {
			delete(own, index)
		}
	}
	if call.Kind == logstore.WriteTerm {
		l.current[folder] = call.Term
	}
	for _, log := range call.Entries {
		own[log.Index] = log.Term
		id, now := entryID{log.Index, log.Term}, writtenEntry{data: string(log.Data), before: own[log.Index-1]}
		was, seen := l.written[id]
		switch term := l.current[folder]; {
		case term != 0 && log.Term > term:
			wrong = fmt.Sprintf("it has entry %d of term %d, and the member is in term %d", log.Index, log.Term, term)
		case seen && was.data != now.data:
			wrong = fmt.Sprintf("its entry %d of term %d is not that of another member", id.index, id.term)
		case seen && was.before != 0 && now.before != 0 && was.before != now.before:
			wrong = fmt.Sprintf("before entry %d of term %d it has one of term %d, and another member had one of term %d", id.index, id.term, now.before, was.before)
		}
		if now.before == 0 {
			now.before = was.before
		}
		l.written[id] = now
	}
	return wrong
}
