package sharedlog

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"syscall"

	"github.com/hashicorp/raft-wal/segment"
	"github.com/hashicorp/raft-wal/types"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client/datanode"
	datanodepb "github.com/metasrv/metasrv/proto/metasrv/datanode/v1"
)

// serialGap is skipped at each start. A lost record may return later, and must not count as newer
// than the records written since.
const serialGap = 1 << 27

// segmentGap ids are skipped if the newest segments are missing, so that those can return.
const segmentGap = 1 << 10

// foundRecord is a record without its entries.
type foundRecord struct {
	serial         uint64
	previous, last datanode.Position
	at             location
}

// foundLog is what the manifest and the segments have of a log.
type foundLog struct {
	records []foundRecord
	// serial is the highest in records. endLost is true if a later record may be missing.
	serial  uint64
	endLost bool
	// wasLost is endLost in the manifest. The lost records may return, perhaps only some.
	wasLost bool
}

// recovery rebuilds the index of a Store.
type recovery struct {
	s        *Store
	manifest *datanodepb.LogManifest
	logs     map[ID]*foundLog
	// reached is the index after the last record that the segments have so far.
	reached uint64
}

// Open reads the logs in cfg.Dir, and writes nothing. Damage is no error: a log that it affects
// starts later, or has lost its end.
func Open(cfg Config) (*Store, error) {
	s := &Store{cfg: cfg, logs: map[ID]*Log{}, segments: map[uint32]*segmentFile{}, changed: true}
	s.pressure = make(chan struct{}, 1)
	s.freed = make(chan struct{})
	if err := (&recovery{s: s, logs: map[ID]*foundLog{}, reached: 1}).run(); err != nil {
		return nil, errors.Join(fmt.Errorf("open the log in %s: %w", cfg.Dir, err), s.closeFiles())
	}
	return s, nil
}

func (r *recovery) run() (err error) {
	if r.manifest, err = r.s.loadManifest(); err != nil {
		return err
	}
	r.s.serial = r.manifest.GetSerial()
	for _, l := range r.manifest.GetLogs() {
		end := datanode.Position{Epoch: l.GetEnd().GetEpoch(), Seq: l.GetEnd().GetSequence()}
		id := ID{metasrv.RegionID(l.GetRegionId()), metasrv.ReplicaID(l.GetReplicaId())}
		r.logs[id] = &foundLog{[]foundRecord{{serial: l.GetSerial(), previous: end, last: end}}, l.GetSerial(), l.GetEndLost(), l.GetEndLost()}
	}
	infos, err := listSegments(r.s.cfg.Dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	for _, info := range infos {
		if err := r.readSegment(info); err != nil {
			return err
		}
	}
	if r.manifest == nil || r.reached < r.manifest.GetNextIndex() {
		r.noteUnknownLoss()
	}
	if r.reached < r.manifest.GetNextIndex() {
		r.s.newest += segmentGap
	}
	r.s.serial += serialGap
	r.s.nextIndex = max(r.reached, r.manifest.GetNextIndex())
	for id, found := range r.logs {
		r.s.Get(id).rebuild(found)
	}
	return nil
}

// noteUnknownLoss is for records that the manifest doesn't reflect. They may be from any log.
func (r *recovery) noteUnknownLoss() {
	for _, l := range r.logs {
		l.endLost = l.endLost || !r.manifest.GetClosed()
	}
}

func (r *recovery) readSegment(info types.SegmentInfo) error {
	f := &segmentFile{id: uint32(info.ID), path: filepath.Join(r.s.cfg.Dir, segment.FileName(info))}
	r.s.segments[f.id], r.s.newest = f, f.id
	if info.BaseIndex > max(r.reached, r.manifest.GetNextIndex()) {
		r.noteUnknownLoss()
	}
	r.reached = info.BaseIndex
	err := f.open(info, func(index uint64, at location, data []byte) {
		r.reached, f.size = index+1, f.size+int64(at.size)
		h, _, err := decodeHeader(data)
		if err == nil {
			r.add(h, at, index >= r.manifest.GetNextIndex())
			return
		}
		f.hasUnread = true
		r.s.noteDamage(f.path, fmt.Errorf("offset %d: %w", at.offset, err))
		if index >= r.manifest.GetNextIndex() {
			r.noteUnknownLoss()
		}
	})
	r.s.files += f.length
	if err == nil && r.reached > r.manifest.GetNextIndex() {
		err = f.Sync() // a killed process may have left its last batch in the page cache
	}
	if !isDamage(err) {
		return err
	}
	f.hasUnread = true
	for _, l := range r.logs {
		l.endLost = l.endLost || l.wasLost
	}
	if r.s.noteDamage(f.path, err); r.reached >= r.manifest.GetNextIndex() {
		r.noteUnknownLoss()
	}
	return nil
}

// isDamage is false for errors that an operator can remove without a loss, such as a wrong owner.
func isDamage(err error) bool {
	curable := []error{fs.ErrPermission, syscall.EMFILE, syscall.ENFILE, syscall.ENOMEM, syscall.ENOSPC, syscall.EDQUOT, syscall.EROFS}
	return err != nil && !slices.ContainsFunc(curable, func(e error) bool { return errors.Is(err, e) })
}

// add adds an intact record. isNew is true if it was stored after the manifest.
func (r *recovery) add(h header, at location, isNew bool) {
	l := r.logs[h.id]
	if l == nil && !isNew {
		return // the log was removed
	} else if l == nil {
		l = &foundLog{}
		r.logs[h.id] = l
	}
	l.records = append(l.records, foundRecord{h.serial, h.previous, h.end(), at})
	if h.serial > l.serial {
		l.serial, l.endLost, r.s.serial = h.serial, false, max(r.s.serial, h.serial)
	}
}

// rebuild follows the records backwards from the newest, as far as they connect. Two records with
// the same position have the same entry there, so replaced and repeated records do no harm.
func (l *Log) rebuild(found *foundLog) {
	slices.SortStableFunc(found.records, func(a, b foundRecord) int { return cmp.Compare(a.serial, b.serial) })
	l.start, l.serial, l.endLost = found.records[len(found.records)-1].last, found.serial, found.endLost
	l.end.Store(new(l.start))
	for _, r := range slices.Backward(found.records) {
		if r.last.Epoch == l.start.Epoch && r.previous.Seq < l.start.Seq && l.start.Seq <= r.last.Seq {
			l.chunks, l.start = append(l.chunks, chunk{l.start, r.at}), r.previous
			l.count(r.at, 1)
		}
	}
	slices.Reverse(l.chunks)
	for _, r := range found.records {
		if r.previous.Seq < min(r.last.Seq, l.start.Seq) && !slices.Contains(l.straySegments, r.at.segment) {
			l.straySegments = append(l.straySegments, r.at.segment)
		}
	}
}

func (s *Store) noteDamage(file string, err error) {
	s.findings++
	s.cfg.Logger.Error("a file of the log is damaged; if a replica needs the lost part, it is named next", "file", file, "error", err)
}

// Findings returns the number of damaged records, segments and manifests that Open has found.
func (s *Store) Findings() int { return s.findings }
