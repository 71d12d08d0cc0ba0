package main

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"sync"
	"time"
)

// journalFile returns the path of the file in which a datanode logs the writes that it stores and
// acknowledges. The file survives restarts.
func (c *chaosRun) journalFile(node uint64) string {
	return filepath.Join(c.cluster.Dir, fmt.Sprintf("journal-%d", node))
}

// journalLine is one line of a datanode's write journal. A region leader logs "ack" after its final
// lease check has passed, with a timestamp from just before that check. A follower logs "store"
// after storing writes.
type journalLine struct {
	kind                             string
	region, replica, epoch, position uint64
	at                               time.Time
	// writeID is the id of the acknowledged write.
	writeID string
}

// journalIndex holds the parsed write journals of all datanodes.
type journalIndex struct {
	mu sync.Mutex
	// bytesRead is the number of bytes read from each journal, by path.
	bytesRead map[string]int64
	// lines holds the parsed lines of each journal, by path.
	lines map[string][]journalLine
	// acked maps a region id to its last acknowledged write. stored maps a replica id to its last
	// stored write.
	acked, stored map[uint64]journalLine
}

func newJournalIndex() *journalIndex {
	return &journalIndex{
		bytesRead: map[string]int64{}, lines: map[string][]journalLine{},
		acked: map[uint64]journalLine{}, stored: map[uint64]journalLine{},
	}
}

// update parses the lines appended to the journal at path. It leaves a partial last line for the
// next call.
func (r *journalIndex) update(path string) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	file, err := os.Open(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	defer func() { _ = file.Close() }()
	if _, err := file.Seek(r.bytesRead[path], io.SeekStart); err != nil {
		return err
	}
	text, err := io.ReadAll(file)
	if err != nil {
		return err
	}
	text = text[:bytes.LastIndexByte(text, '\n')+1]
	r.bytesRead[path] += int64(len(text))
	for line := range bytes.Lines(text) {
		if l, ok := parseLine(string(line)); ok {
			r.lines[path] = append(r.lines[path], l)
			r.add(l)
		}
	}
	return nil
}

func parseLine(line string) (l journalLine, ok bool) {
	var nanos int64
	n, _ := fmt.Sscanf(line, "%s %d %d %d %d %d %s", &l.kind, &l.region, &l.replica, &l.epoch, &l.position, &nanos, &l.writeID)
	l.at = time.Unix(0, nanos)
	return l, n == 7 || n == 6 && l.kind == "store"
}

// add applies l to r.acked and r.stored. An ack implies that the replica has stored that write and
// all earlier ones. Acks of concurrent writes may be out of order. The caller holds r.mu.
func (r *journalIndex) add(l journalLine) {
	has := r.stored[l.replica]
	// known is true for an ack of a position that the journal already shows as stored.
	known := l.kind == "ack" && l.position <= has.position
	if l.kind == "ack" && l.position >= r.acked[l.region].position {
		acked := l
		if known {
			acked.epoch = min(l.epoch, has.epoch) // a new leader also acknowledges writes of earlier epochs
		}
		r.acked[l.region] = acked
	}
	if known {
		l.position = has.position
	}
	r.stored[l.replica] = l
}

// hasAllAckedWrites reports whether a replica has every acknowledged write of its region. It
// compares only the last writes, because logs that agree at one position agree at all earlier
// positions.
func (r *journalIndex) hasAllAckedWrites(region, replica uint64) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	has, all := r.stored[replica], r.acked[region]
	return has.epoch >= all.epoch && has.position >= all.position
}

// lastAck returns when the region last acknowledged a write, or the zero time.
func (r *journalIndex) lastAck(region uint64) time.Time {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.acked[region].at
}

// readJournals reads any new journal lines, and returns each datanode's whole journal.
func (c *chaosRun) readJournals() ([][]journalLine, error) {
	var journals [][]journalLine
	for _, d := range c.cluster.Datanodes {
		path := c.journalFile(d.ID)
		if err := c.journalIndex.update(path); err != nil {
			return nil, err
		}
		c.journalIndex.mu.Lock()
		// The slice needs no copy, because it is append-only.
		journals = append(journals, c.journalIndex.lines[path])
		c.journalIndex.mu.Unlock()
	}
	return journals, nil
}
