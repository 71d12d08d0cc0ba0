package sharedlog

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv/client/datanode"
	datanodepb "github.com/metasrv/metasrv/proto/metasrv/datanode/v1"
)

// readPlan says where the entries of a read are: either in cached, or in chunks.
type readPlan struct {
	previous datanode.Position
	cached   []*datanodepb.Entry
	chunks   []chunk
}

// Read returns the position of entry after, and some of the following entries up to last: at least
// one, and no more once they have maxBytes. It returns ErrNotInLog, ErrDamaged or ErrClosed.
func (l *Log) Read(after, last uint64, maxBytes int) (previous datanode.Position, entries []*datanodepb.Entry, err error) {
	l.s.filesMu.RLock()
	defer l.s.filesMu.RUnlock()
	plan, err := l.planRead(after, last, maxBytes)
	if err != nil {
		return previous, nil, err
	}
	entries = plan.cached
	for _, c := range plan.chunks {
		seq := after + uint64(len(entries))
		more, err := l.readChunk(c, seq, min(last, c.last.Seq))
		if err != nil && len(entries) == 0 {
			return previous, nil, fmt.Errorf("%w: entry %d in %s: %w", ErrDamaged, seq+1, l.s.file(c.at).Name(), err)
		} else if err != nil {
			break // so the error is always about the first entry
		}
		entries = append(entries, more...)
	}
	entries = limit(entries, maxBytes)
	return plan.previous, entries, checkEntries(after, entries)
}

// ReadBytes returns how much a Read with these arguments would read from the disk or the cache.
func (l *Log) ReadBytes(after, last uint64, maxBytes int) (bytes int) {
	plan, _ := l.planRead(after, last, maxBytes) // Read returns the error
	for _, e := range plan.cached {
		bytes += EntrySize(e)
	}
	for _, c := range plan.chunks {
		bytes += int(c.at.size)
	}
	return bytes
}

func limit(entries []*datanodepb.Entry, maxBytes int) []*datanodepb.Entry {
	for i, e := range entries {
		if maxBytes -= EntrySize(e); maxBytes <= 0 {
			return entries[:i+1]
		}
	}
	return entries
}

func (l *Log) planRead(after, last uint64, maxBytes int) (readPlan, error) {
	l.s.mu.Lock()
	defer l.s.mu.Unlock()
	previous, ok := l.position(after)
	plan, beforeCache := readPlan{previous: previous}, l.End().Seq-uint64(len(l.cached))
	switch {
	case l.removed || l.s.closed:
		return plan, ErrClosed
	case !ok || last > l.End().Seq:
		return plan, ErrNotInLog
	case last <= after:
	case after >= beforeCache:
		plan.cached = slices.Clone(limit(l.cached[after-beforeCache:last-beforeCache], maxBytes))
	default:
		for _, c := range l.chunks[l.find(after+1) : l.find(last)+1] {
			plan.chunks = append(plan.chunks, c)
			if maxBytes -= int(c.at.size); maxBytes <= 0 {
				break
			}
		}
	}
	return plan, nil
}

// readChunk returns the entries of c that follow entry after, up to last.
func (l *Log) readChunk(c chunk, after, last uint64) ([]*datanodepb.Entry, error) {
	data, err := l.s.file(c.at).read(c.at)
	if err != nil {
		return nil, err
	}
	h, body, err := decodeHeader(data)
	list := &datanodepb.Entries{}
	if err := cmp.Or(err, proto.Unmarshal(body, list)); err != nil {
		return nil, err
	}
	if h.id != l.id || h.epoch != c.last.Epoch || h.previous.Seq > after || h.previous.Seq+uint64(len(list.Entries)) < last {
		return nil, errors.New("another record is in its place")
	}
	return list.Entries[after-h.previous.Seq : last-h.previous.Seq], nil
}

func (s *Store) file(at location) *segmentFile {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.segments[at.segment]
}
