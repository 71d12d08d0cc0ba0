package history

import (
	"encoding/binary"
	"errors"
	"maps"
	"slices"

	"github.com/metasrv/metasrv"
	peerpb "github.com/metasrv/metasrv/proto/metasrv/peer/v1"
	"github.com/metasrv/metasrv/router"
	"github.com/metasrv/metasrv/scheduler/load"
)

var errUnknownFormat = errors.New("this release does not know the form of the loads")

// Encoding versions of replicated and saved load histories. Any layout change needs a new version.
// Members skip histories with an unknown version.
const (
	denseFormat = 1
	// sparseFormat is for tables whose region numbers aren't sequential. It appends the region
	// numbers, four bytes each.
	sparseFormat = 2
)

// nodeHeader is the fixed-size header of an encoded node history. It is followed by the per-minute
// and then the per-hour intervals.
type nodeHeader struct {
	LastWindowRecord              uint64
	Minutes, Hours, MinutesInHour uint32
	Samples                       uint8
	Expected                      load.Load
	History                       [load.EncodedBytes]byte
}

func (n *nodeHistory) encode(id metasrv.NodeID) *peerpb.LoadHistory {
	c := nodeHeader{
		LastWindowRecord: n.lastWindowRecord, Minutes: uint32(len(n.minutes)), Hours: uint32(len(n.hours)),
		MinutesInHour: uint32(n.minutesInHour), Samples: n.history.samples, Expected: n.forecastPeak,
	}
	_, _ = n.history.AppendBinary(c.History[:0])
	return historyMessage(peerpb.LoadKind_LOAD_KIND_NODE, uint64(id), n.lastMinuteRecord, n.since, encodeFixedSize(&c, n.minutes, n.hours))
}

func (n *nodeHistory) decode(content []byte) error {
	var c nodeHeader
	rest, err := decodeFixedSize(content, &c)
	if err != nil || c.Minutes > minuteRetention/minute || c.Hours > hourRetention/hour {
		return errUnknownFormat
	}
	n.minutes, n.hours = make([]Interval, c.Minutes), make([]Interval, c.Hours)
	if rest, err = decodeFixedSize(rest, n.minutes); err == nil {
		_, err = decodeFixedSize(rest, n.hours)
	}
	n.lastWindowRecord, n.minutesInHour, n.history.samples, n.forecastPeak = c.LastWindowRecord, int(c.MinutesInHour), c.Samples, c.Expected
	err = errors.Join(err, n.history.UnmarshalBinary(c.History[:]))
	n.empty = !n.history.HasObservations()
	return err
}

func (b *busyRegionHistory) encode(id metasrv.RegionID) *peerpb.LoadHistory {
	return historyMessage(peerpb.LoadKind_LOAD_KIND_REGION, uint64(id), b.LastRecord, 0, encodeFixedSize(b))
}

// encode serializes t: the region histories, their sample counts, and lastWindowEnd, in that order.
func (t *tableHistory) encode(id metasrv.TableID) *peerpb.LoadHistory {
	content := make([]byte, 0, len(t.histories)*(load.EncodedBytes+1)+8)
	for i := range t.histories {
		content, _ = t.histories[i].AppendBinary(content)
	}
	content = binary.LittleEndian.AppendUint64(append(content, t.samples...), uint64(t.lastWindowEnd))
	h := historyMessage(peerpb.LoadKind_LOAD_KIND_TABLE, uint64(id), t.lastRecord, t.since, content)
	if !t.index.IsSequential() {
		h.Format, h.Content = sparseFormat, append(h.Content, encodeFixedSize(t.index.Numbers())...)
	}
	return h
}

func (t *tableHistory) decode(content []byte, sparse bool) error {
	regionBytes := load.EncodedBytes + 1
	if sparse {
		regionBytes += 4
	}
	regions := (len(content) - 8) / regionBytes
	if len(content) != regions*regionBytes+8 {
		return errUnknownFormat
	}
	index := router.SequentialIndex(regions)
	if sparse {
		numbers := make([]uint32, regions)
		if _, err := decodeFixedSize(content[len(content)-4*regions:], numbers); err != nil {
			return err
		}
		index = router.NewRegionIndex(numbers)
	}
	t.reindex(index)
	for i := range t.histories {
		var h load.History
		if err := h.UnmarshalBinary(content[:load.EncodedBytes]); err != nil {
			return err
		}
		t.histories[i] = internHistory(&h)
		content = content[load.EncodedBytes:]
	}
	copy(t.samples, content)
	t.lastWindowEnd = int64(binary.LittleEndian.Uint64(content[regions:]))
	return nil
}

func historyMessage(kind peerpb.LoadKind, id, number uint64, since int64, content []byte) *peerpb.LoadHistory {
	return &peerpb.LoadHistory{Key: &peerpb.LoadKey{Kind: kind, Id: id}, Number: number, Since: since, Content: content, Format: denseFormat}
}

// encodeFixedSize concatenates the little-endian encodings of values, which must have fixed-size
// types.
func encodeFixedSize(values ...any) []byte {
	var b []byte
	for _, v := range values {
		b, _ = binary.Append(b, binary.LittleEndian, v) // it fails only for types of variable size
	}
	return b
}

// decodeFixedSize decodes a value of fixed size, and returns the rest of b.
func decodeFixedSize(b []byte, value any) (rest []byte, err error) {
	n, err := binary.Decode(b, binary.LittleEndian, value)
	if err != nil {
		return nil, errUnknownFormat
	}
	return b[n:], nil
}

// installHistory stores the history h, received in a full sync or read from disk, unless the store
// has a newer version.
func (s *Store) installHistory(h *peerpb.LoadHistory) error {
	switch id := h.GetKey().GetId(); h.GetKey().GetKind() {
	case peerpb.LoadKind_LOAD_KIND_NODE:
		n := &nodeHistory{since: h.GetSince(), lastMinuteRecord: h.GetNumber()}
		if err := n.decode(h.GetContent()); err != nil {
			return err
		}
		s.mu.Lock()
		defer s.mu.Unlock()
		if existing := s.nodes[metasrv.NodeID(id)]; existing == nil || existing.lastMinuteRecord < n.lastMinuteRecord {
			s.nodes[metasrv.NodeID(id)] = n
		}
	case peerpb.LoadKind_LOAD_KIND_REGION:
		b := &busyRegionHistory{}
		if _, err := decodeFixedSize(h.GetContent(), b); err != nil || b.LastMinute < 0 {
			return errUnknownFormat
		}
		s.mu.Lock()
		defer s.mu.Unlock()
		if existing := s.busyRegions[metasrv.RegionID(id)]; existing == nil || existing.LastRecord < b.LastRecord {
			s.busyRegions[metasrv.RegionID(id)] = b
		}
	case peerpb.LoadKind_LOAD_KIND_TABLE:
		t := &tableHistory{since: h.GetSince(), lastRecord: h.GetNumber()}
		if err := t.decode(h.GetContent(), h.GetFormat() == sparseFormat); err != nil {
			return err
		}
		s.mu.Lock()
		defer s.mu.Unlock()
		if existing := s.tables[metasrv.TableID(id)]; existing == nil || existing.lastRecord < t.lastRecord {
			s.tables[metasrv.TableID(id)], s.sortedIDs = t, nil
			s.lastWindowEnd = max(s.lastWindowEnd, t.lastWindowEnd)
		}
	}
	return nil // a later release may send other kinds
}

// historiesAfter returns the next page of encoded histories after the given key. A page holds about
// maxResponseBytes.
func (s *Store) historiesAfter(after *peerpb.LoadKey) []*peerpb.LoadHistory {
	var found []*peerpb.LoadHistory
	size := 0
	add := func(h *peerpb.LoadHistory) bool {
		if h != nil {
			found = append(found, h)
			size += len(h.GetContent())
		}
		return size < maxResponseBytes
	}
	tables := s.tableIDs()
	s.mu.Lock()
	defer s.mu.Unlock()
	if !forEachIDAfter(peerpb.LoadKind_LOAD_KIND_NODE, slices.Sorted(maps.Keys(s.nodes)), after, func(id metasrv.NodeID) bool { return add(s.nodes[id].encode(id)) }) ||
		!forEachIDAfter(peerpb.LoadKind_LOAD_KIND_REGION, slices.Sorted(maps.Keys(s.busyRegions)), after, func(id metasrv.RegionID) bool { return add(s.busyRegions[id].encode(id)) }) {
		return found
	}
	forEachIDAfter(peerpb.LoadKind_LOAD_KIND_TABLE, tables, after, func(id metasrv.TableID) bool { return add(s.tables[id].encode(id)) })
	return found
}

// forEachIDAfter calls visit for each id whose key (kind, id) sorts after the given key. It stops
// and returns false as soon as visit returns false.
func forEachIDAfter[ID ~uint64](kind peerpb.LoadKind, ids []ID, after *peerpb.LoadKey, visit func(ID) bool) bool {
	if after.GetKind() > kind {
		return true
	}
	for _, id := range ids {
		if (after.GetKind() < kind || uint64(id) > after.GetId()) && !visit(id) {
			return false
		}
	}
	return true
}
