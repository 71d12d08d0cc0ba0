package datanode

import (
	"fmt"
	"os"
	"strings"
	"sync"
	"time"

	"github.com/metasrv/metasrv/examples/tsdb/store"
)

// journal records the writes that this node acknowledges, and the writes that it stores for region
// leaders. A checker uses it to prove that no other node acknowledged the same writes. Each line
// has one of these forms:
//
//	ack region replica leader_epoch seq time write_id
//	store region replica leader_epoch seq time
//
// An ack line is written before the acknowledgement is sent. A store line is written before the
// region leader gets its response. The fields are:
//
//   - leader_epoch is the epoch of the lease or of the sending leader. The lines of a replica are
//     in the order of the events, so leader_epoch never decreases.
//   - time is in nanoseconds since 1970. In an ack line, it is from before the write was
//     stored.
//   - write_id is in hexadecimal.
//
// Readers must ignore a line without a newline at its end.
type journal struct {
	mu   sync.Mutex
	file *os.File
}

// openJournal opens path for appending. For an empty path it returns a nil journal, whose methods
// are no-ops.
func openJournal(path string) (*journal, error) {
	if path == "" {
		return nil, nil // a nil journal records nothing
	}
	file, err := os.OpenFile(path, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return nil, fmt.Errorf("journal: %w", err)
	}
	return &journal{file: file}, nil
}

// recordAcks records writes that are about to be acknowledged. It doesn't sync the file, so the
// lines survive a crash of the process, but not of the machine.
func (j *journal) recordAcks(at time.Time, r *store.Replica, epoch uint64, seqs []uint64, writes []store.Write) error {
	if j == nil {
		return nil
	}
	var lines strings.Builder
	for i, w := range writes {
		if seqs[i] == 0 {
			continue // it is refused, or is in the log of a region that this one replaces
		}
		fmt.Fprintf(&lines, "ack %d %d %d %d %d %x\n", uint64(r.Region()), uint64(r.ID()), epoch, seqs[i], at.UnixNano(), w.ID)
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	if r.State().LeaderEpoch > epoch {
		return store.ErrStaleEpoch // the lines would be out of order
	}
	return j.append(lines.String())
}

// recordStored appends a "store" line: follower r has stored all writes up to seq from the
// leader of epoch.
func (j *journal) recordStored(at time.Time, r *store.Replica, epoch, seq uint64) error {
	if j == nil {
		return nil
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.append(fmt.Sprintf("store %d %d %d %d %d\n", uint64(r.Region()), uint64(r.ID()), epoch, seq, at.UnixNano()))
}

// append writes lines. The caller must hold j.mu.
func (j *journal) append(lines string) error {
	if _, err := j.file.WriteString(lines); err != nil {
		return fmt.Errorf("journal: %w", err)
	}
	return nil
}

func (j *journal) close() error {
	if j == nil {
		return nil
	}
	return j.file.Close()
}
