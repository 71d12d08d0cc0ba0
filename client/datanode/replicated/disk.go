package replicated

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/metasrv/metasrv/client/datanode"
	"github.com/metasrv/metasrv/client/datanode/internal/dirsize"
	"github.com/metasrv/metasrv/client/datanode/internal/sharedlog"
	datanodepb "github.com/metasrv/metasrv/proto/metasrv/datanode/v1"
)

var errMachineReplaced = errors.New("the machine was replaced during the read")

// diskBackend keeps the state of a replica in an Engine. The snapshot file has only the header of
// the last checkpoint, which the engine may be ahead of.
type diskBackend struct {
	r      *replica
	engine *sharedEngine
	// machine changes under the replica's turn and lock. incoming receives a snapshot, or is nil.
	machine, incoming atomic.Pointer[openMachine]
	// spareMu is held to use the other slot.
	spareMu sync.Mutex
	copy    diskCopy
}

func (b *diskBackend) dir(s slot) string { return b.r.path(s.dirName()) }

func (b *diskBackend) open(s slot) (*openMachine, error) {
	if err := b.engine.set.makeMachineDir(b.dir(s)); err != nil {
		return nil, err
	}
	info := MachineInfo{Name: machineName(b.r.id(), s), Dir: b.dir(s), Region: b.r.info.Region, Table: b.r.table.Load(), Units: b.r.info.Units}
	info.ReportDamage = func(err error) { _ = b.r.failRead(err) }
	machine, err := b.engine.Open(info)
	if err != nil {
		return nil, fmt.Errorf("Engine.Open: %w", err)
	}
	m := &openMachine{DiskMachine: machine, slot: s}
	m.ctx, m.cancel = context.WithCancelCause(b.r.ctx)
	return m, nil
}

// drop durably deletes a closed machine. Its folder shows whether it may have data.
func (b *diskBackend) drop(s slot) error {
	if _, err := os.Stat(b.dir(s)); errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err := b.engine.Drop(machineName(b.r.id(), s)); err != nil {
		return fmt.Errorf("Engine.Drop: %w", err)
	}
	if err := b.engine.sync(); err != nil {
		return err
	}
	return os.RemoveAll(b.dir(s))
}

func (b *diskBackend) create() error {
	return b.r.saveSnapshot(&datanodepb.SnapshotHeader{Machine: uint32(firstSlot)}, nil)
}

func (b *diskBackend) load() (header *datanodepb.SnapshotHeader, err error) {
	err = readSnapshot(b.r.path(snapshotFile), func(h *datanodepb.SnapshotHeader, _ *bufio.Reader) error {
		header = h
		return nil
	})
	if err != nil && b.r.acceptsLoss() {
		header, err = b.replaceHeader()
	}
	if err != nil || header.GetMachine() == 0 {
		return nil, cmp.Or(err, errOtherKind)
	}
	// The engine may have applied the whole log, and an older program may misread its rows.
	if version := max(stateVersionOf(header), b.r.lastLoggedVersion()); version > max(1, b.r.s.build.versions.Highest) {
		b.r.setProgress(progressOf(header))
		return header, b.r.s.build.checkVersion(version, "the replica")
	}
	m, err := b.open(slot(header.GetMachine()))
	if err != nil {
		return nil, err
	}
	b.machine.Store(m)
	p := progressOf(header)
	if b.copy.dirty = header.GetFilling(); !header.GetFilling() || len(header.GetSources()) > 0 {
		if err := b.followEngine(&p); err != nil {
			return nil, err
		}
	}
	b.r.setProgress(p)
	b.r.checkpointSeq.Store(header.GetSequence())
	if err := b.drop(m.slot.other()); err != nil {
		return nil, err
	}
	return header, b.r.s.build.checkVersion(b.r.versionOf(b.r.current.Load()), "the replica")
}

// replaceHeader saves an empty header for the only machine.
func (b *diskBackend) replaceHeader() (*datanodepb.SnapshotHeader, error) {
	slots := slices.DeleteFunc([]slot{firstSlot, firstSlot.other()}, func(s slot) bool { return datanode.CheckFileExists(b.dir(s)) != nil })
	if len(slots) != 1 {
		return nil, errors.New("the file snapshot is damaged, and the replica doesn't have exactly one folder machine-N")
	}
	header := &datanodepb.SnapshotHeader{Machine: uint32(slots[0])}
	return header, b.r.saveSnapshot(header, nil)
}

// followEngine advances p from the checkpoint to the engine's position. The log has the ids of the
// writes in between, but not their results.
func (b *diskBackend) followEngine(p *progress) error {
	applied, err := b.machine.Load().Applied()
	switch {
	case err != nil:
		return fmt.Errorf("DiskMachine.Applied: %w", err)
	case applied == p.applied:
		return nil
	case applied.Seq < p.applied.Seq:
		err = fmt.Errorf("the engine has lost data: it has the entries up to %d, but had synced %d", applied.Seq, p.applied.Seq)
	case !b.r.log.Has(applied) || !b.r.log.Has(p.applied):
		err = fmt.Errorf("%w: it lacks some of the entries %d to %d", sharedlog.ErrDamaged, p.applied.Seq+1, applied.Seq)
	default:
		err = b.skipTo(p, applied)
	}
	if err != nil && b.r.acceptsLoss() {
		p.applied, p.refusals = applied, refusals{after: applied.Seq}
		return cmp.Or(b.engine.sync(), b.saveHeader(p.freeze().header(), b.machine.Load()))
	}
	return err
}

// skipTo advances p to the entry applied, without the engine. The outcomes that the history lacks
// become a gap in it.
func (b *diskBackend) skipTo(p *progress, applied datanode.Position) error {
	r := b.r
	r.alignOutcomes(p.freeze())
	f := &outcomeChecker{recorded: r.history.Slice(p.applied.Seq, applied.Seq)}
	if err := p.replay(r.ctx, r.log.Read, applied.Seq, skipWrites, f); err != nil {
		return err
	}
	r.history.AddGap(applied)
	r.changesToSync.Add(1)
	return nil
}

func (b *diskBackend) saveHeader(header *datanodepb.SnapshotHeader, m *openMachine) error {
	header.Machine = uint32(m.slot)
	return b.r.saveSnapshot(header, nil)
}

func (b *diskBackend) close() error {
	return errors.Join(b.machine.Load().close(), b.incoming.Load().close())
}

func (b *diskBackend) apply(batch Batch) error {
	b.r.upkeep.applyRounds.Store(1)
	defer b.r.upkeep.applyRounds.Store(0)
	return b.machine.Load().Apply(batch)
}

func (b *diskBackend) keepPosition(p datanode.Position) error {
	if stored, err := b.machine.Load().Applied(); err != nil || stored != p {
		return cmp.Or(err, fmt.Errorf("the engine has kept entry %d as its position", stored.Seq))
	}
	return b.engine.sync()
}

func (b *diskBackend) query(read Read) ([]byte, error) {
	m := b.machine.Load()
	if !m.acquire() {
		return nil, errMachineReplaced
	}
	defer m.release()
	ctx, cancel := mergeCancel(read.Context, m.ctx)
	defer cancel()
	read.Context = ctx
	result, err := m.Query(read)
	if m.ctx.Err() != nil {
		return nil, errMachineReplaced
	}
	return bytes.Clone(result), err
}

func (b *diskBackend) scanned() scannedState {
	return scannedState{scan: b.scan, closed: b.machine.Load().ctx, scansSnapshot: true}
}

func (b *diskBackend) scan(start, end string, yield func(string, []byte) bool) error {
	v, err := b.view()
	if err != nil {
		return err
	}
	defer v.close()
	return v.scan(start, end, yield)
}

func (b *diskBackend) size() (total uint64) {
	for _, m := range []*openMachine{b.machine.Load(), b.incoming.Load()} {
		if m.acquire() {
			total += m.Size()
			m.release()
		}
	}
	return total
}

func (b *diskBackend) snapshotBytes() int64 {
	m := b.machine.Load()
	if !m.acquire() {
		return 0
	}
	defer m.release()
	return int64(m.Size() + dirsize.Of(b.dir(m.slot)))
}

func (b *diskBackend) afterApply(entries []*datanodepb.Entry) func() {
	if !b.r.wantsHash(entries) {
		return nil
	}
	if v, err := b.view(); err == nil { // otherwise the replica has stopped
		go func() { // close waits for the view
			defer v.close()
			b.r.recordHash(v.applied.Seq, func() ([]byte, error) { return hashRows(v.scan) })
		}()
	}
	return nil
}

func (b *diskBackend) checkpoint() error { return b.r.s.storage.checkpoint(b.r) }

// beginCheckpoint returns a function that saves the current header. The engine must sync in
// between.
func (b *diskBackend) beginCheckpoint() (save func() error) {
	b.r.mu.RLock()
	m, p := b.machine.Load(), b.r.current.Load()
	b.r.mu.RUnlock()
	write := func(w io.Writer) error {
		header := p.header()
		header.Machine = uint32(m.slot)
		header.RegionId = uint64(b.r.info.Region)
		return encodeSnapshot(w, header, nil)
	}
	replace := func(path string) error {
		if b.machine.Load() != m || p.applied.Seq <= b.r.checkpointSeq.Load() {
			return nil
		}
		if err := b.r.replaceSnapshot(path); err != nil {
			return err
		}
		b.r.checkpointSeq.Store(p.applied.Seq)
		return nil
	}
	return func() error {
		return b.r.withTempSnapshot(write, func(path string) error {
			return b.r.withTurn(func() error { return replace(path) })
		})
	}
}

func (b *diskBackend) saveState(_ string, saveRow func(string, []byte) error) (uint64, error) {
	v, err := b.view()
	if err != nil {
		return 0, err
	}
	defer v.close()
	return v.applied.Seq, v.copyRows(everyKey, func(rows []Row) (err error) {
		for _, row := range rows {
			err = cmp.Or(err, saveRow(row.Key, row.Value))
		}
		return err
	})
}
