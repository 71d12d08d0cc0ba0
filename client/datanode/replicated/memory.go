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
	"log/slog"
	"os"
	"path/filepath"
	"sync/atomic"
	"syscall"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client/datanode"
	"github.com/metasrv/metasrv/client/datanode/internal/sharedlog"
	datanodepb "github.com/metasrv/metasrv/proto/metasrv/datanode/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// firstSnapshotSeq is low, so that even a small test shows a faulty Snapshot or Restore.
const firstSnapshotSeq = 2

var errNoScanner = metasrv.ErrNodeLacksAbility.With("the state machine has no method Scan")

// memoryMachine is a StateMachine with the last schema and data version that it got.
type memoryMachine struct {
	StateMachine
	schema  *metasrvpb.TableSchema
	version uint32
	build   *build
	logger  *slog.Logger
}

func (m *memoryMachine) setVersion(next uint32) {
	if next <= m.version {
		return
	}
	if machine, ok := m.StateMachine.(VersionedMachine); ok && m.build.versions.IsDeclared() {
		machine.SetDataVersion(next)
	}
	m.version = next
}

// describe completes the header for a snapshot of the machine.
func (m *memoryMachine) describe(header *datanodepb.SnapshotHeader) *datanodepb.SnapshotHeader {
	header.DataVersion = m.version
	header.Build = m.build.name
	return header
}

func (m *memoryMachine) setSchema(next *metasrvpb.TableSchema) {
	if !isNewer(next, m.schema) {
		return
	}
	if machine, ok := m.StateMachine.(SchemaMachine); ok {
		machine.SetSchema(m.schema, next)
	}
	m.schema = next
}

func (m *memoryMachine) apply(b Batch) error {
	var running *Write
	defer func() {
		if running != nil {
			m.logger.Error("Apply panics; correct it, because each start applies this write again", "key", fmt.Sprintf("%.100s", running.Key))
		}
	}()
	m.setVersion(b.DataVersion)
	m.setSchema(b.Schema)
	for i := range b.Writes {
		running = &b.Writes[i]
		result, err := m.applyWrite(*running)
		running.Result, running.Refusal = bytes.Clone(result), err
		if running = nil; errors.Is(err, ErrEngineFailed) {
			return err
		}
	}
	return nil
}

func (m *memoryMachine) applyWrite(w Write) ([]byte, error) {
	w.Value = bytes.Clone(w.Value)
	if machine, ok := m.StateMachine.(WriteApplier); ok {
		return machine.ApplyWrite(w)
	}
	return m.Apply(w.Key, w.Value)
}

// query returns a copy of the result.
func (m *memoryMachine) query(ctx context.Context, key string, query []byte) (result []byte, err error) {
	if machine, ok := m.StateMachine.(ContextQuerier); ok {
		result, err = machine.QueryContext(ctx, key, query)
	} else {
		result, err = m.Query(key, query)
	}
	return bytes.Clone(result), err
}

func (m *memoryMachine) writeTo(w io.Writer) error {
	if err := m.Snapshot(w); err != nil {
		return fmt.Errorf("StateMachine.Snapshot: %w", err)
	}
	return nil
}

// restore reads a snapshot into an empty machine. After an error, the machine is closed. The error
// is a blockage if another build may be able to read the snapshot.
func (m *memoryMachine) restore(header *datanodepb.SnapshotHeader, data io.Reader) error {
	if header.GetMachine() != 0 {
		return errors.Join(errOtherKind, m.close())
	}
	version := max(1, header.GetDataVersion())
	if header.GetSequence() == 0 && version != m.build.lowestVersion() { // the first entry may have any supported version
		m.setVersion(m.build.lowestVersion())
		m.setSchema(header.GetSchema())
		return nil
	}
	if err := m.build.checkVersion(version, "the snapshot"); err != nil {
		return errors.Join(err, m.close())
	}
	m.setVersion(version)
	m.setSchema(header.GetSchema())
	err := m.Restore(data)
	if err == nil {
		return nil
	}
	if author := header.GetBuild(); author != m.build.name && !errors.Is(err, ErrEngineFailed) {
		cause := fmt.Sprintf("the program can't read the snapshot of another build, so only a release that knows this format can follow that one: %.150q", err)
		return errors.Join(&blockage{BlockedError: datanode.BlockedError{NeededBuild: author, Cause: cause}}, m.close())
	}
	return errors.Join(fmt.Errorf("StateMachine.Restore: %w", err), m.close())
}

func (m *memoryMachine) close() error {
	machine := m.StateMachine
	m.StateMachine = nil
	return closeIfCloser(machine)
}

// memoryBackend keeps a StateMachine in the replica's snapshot file.
type memoryBackend struct {
	memoryMachine
	r          *replica
	newMachine func(datanode.ReplicaInfo) StateMachine
	// A snapshot is due once logBytes exceeds minLogBytes and fileBytes.
	logBytes, fileBytes atomic.Int64
	minLogBytes         int64
	// measuredSeq is the last entry whose state has a known size. The turn guards it.
	measuredSeq uint64
	// author is the build that has saved the snapshot file. The turn guards it.
	author string
}

func (b *memoryBackend) emptyMachine(info datanode.ReplicaInfo) memoryMachine {
	return memoryMachine{StateMachine: b.newMachine(info), build: &b.r.s.build, logger: b.r.logger}
}

// create makes a round trip with load, which shows a faulty Snapshot or Restore early.
func (b *memoryBackend) create() error {
	b.memoryMachine = b.emptyMachine(b.r.info)
	b.setVersion(b.build.lowestVersion())
	return b.r.saveSnapshot(b.describe(&datanodepb.SnapshotHeader{}), b.writeTo)
}

func (b *memoryBackend) load() (header *datanodepb.SnapshotHeader, err error) {
	b.r.mu.Lock()
	defer b.r.mu.Unlock()
	if err := b.close(); err != nil {
		return nil, err
	}
	if b.memoryMachine, header, err = b.restoreOrFallBack(); err == nil || asBlockage(err) != nil {
		b.r.setProgress(progressOf(header))
		b.author = header.GetBuild()
		b.measureFile()
		if datanode.CheckFileExists(b.r.path(fallbackFile)) == nil {
			b.r.keepForSelf(0)
		}
	}
	return header, err
}

// restore reads a snapshot file into a new machine.
func (b *memoryBackend) restore(path string, info datanode.ReplicaInfo) (m memoryMachine, header *datanodepb.SnapshotHeader, err error) {
	err = readSnapshot(path, func(h *datanodepb.SnapshotHeader, data *bufio.Reader) error {
		m, header = b.emptyMachine(info), h
		return m.restore(h, data)
	})
	return m, header, err
}

func (b *memoryBackend) measureFile() {
	if info, err := os.Stat(b.r.path(snapshotFile)); err == nil {
		b.fileBytes.Store(info.Size())
	}
	b.logBytes.Store(0)
	b.measuredSeq = b.r.applied().Seq
}

func (b *memoryBackend) query(read Read) ([]byte, error) {
	b.r.mu.RLock()
	defer b.r.mu.RUnlock()
	if b.StateMachine == nil {
		return nil, ErrEngineFailed
	}
	return b.memoryMachine.query(read.Context, read.Key, read.Query)
}

func (b *memoryBackend) scanned() scannedState { return scannedState{scan: b.scan, closed: b.r.ctx} }

func (b *memoryBackend) scan(start, end string, yield func(string, []byte) bool) error {
	b.r.mu.RLock()
	defer b.r.mu.RUnlock()
	if b.r.ctx.Err() != nil || b.StateMachine == nil {
		return errClosed
	}
	scanner, ok := b.StateMachine.(Scanner)
	if !ok {
		return errNoScanner
	}
	return b.r.guard("Scan", func() error { return b.r.refusalOf(scanner.Scan(start, end, yield)) })
}

// keepPosition has nothing to do, because the kit keeps the position.
func (b *memoryBackend) keepPosition(datanode.Position) error { return nil }

// size leaves out the entries that the snapshot has, because they are no part of the state.
func (b *memoryBackend) size() uint64 { return uint64(b.logBytes.Load()) }

func (b *memoryBackend) snapshotBytes() int64 { return b.fileBytes.Load() }

func (b *memoryBackend) afterApply(entries []*datanodepb.Entry) func() {
	for _, e := range entries {
		b.logBytes.Add(int64(sharedlog.EntrySize(e)))
	}
	seq := b.r.applied().Seq
	first := b.r.checkpointSeq.Load() == 0 && seq-uint64(len(entries)) < firstSnapshotSeq && seq >= firstSnapshotSeq
	switch {
	case b.r.wantsHash(entries):
		return func() { b.r.recordHash(seq, b.hash) }
	case first || b.logBytes.Load() > max(b.minLogBytes, b.fileBytes.Load()):
		return b.compact
	}
	return nil
}

func (b *memoryBackend) hash() ([]byte, error) {
	if hasher, ok := b.StateMachine.(Hasher); ok {
		return hasher.Hash()
	}
	return hashRows(b.scan)
}

// compact saves a snapshot, and lets the entries before the previous one go.
func (b *memoryBackend) compact() {
	previous := b.r.checkpointSeq.Load()
	err := b.save()
	b.r.noteSave(err)
	if err == nil {
		b.r.keepForSelf(previous)
	}
}

func (b *memoryBackend) checkpoint() error { return b.r.withTurn(b.save) }

func (b *memoryBackend) save() error {
	if b.StateMachine == nil {
		return cmp.Or(b.r.checkNotBlocked(), error(errClosed))
	}
	b.logBytes.Store(0) // also after a failure, which is not repeated with each entry
	if err := b.keepFallback(); err != nil {
		return err
	}
	if err := b.r.saveSnapshot(b.describe(b.r.current.Load().header()), b.writeTo); errors.Is(err, ErrEngineFailed) {
		return b.r.fail(err)
	} else if err != nil {
		return err
	}
	b.r.checkpointSeq.Store(b.r.applied().Seq)
	b.author = b.r.s.build.name
	b.measureFile()
	return nil
}

// openIntactFile opens the snapshot file. If that is damaged, it first saves a new one.
func (b *memoryBackend) openIntactFile() (*os.File, error) {
	file, damage := openVerified(b.r.path(snapshotFile))
	if !errors.Is(damage, errSnapshotChecksum) && !errors.Is(damage, fs.ErrNotExist) && !errors.Is(damage, syscall.EIO) {
		return file, damage
	}
	b.r.noteRepair(damage)
	err := b.checkpoint()
	if err == nil {
		file, err = openVerified(b.r.path(snapshotFile))
	}
	if err != nil {
		return nil, b.r.fail(errors.Join(damage, err))
	}
	return file, nil
}

func (b *memoryBackend) writeSnapshot(w io.Writer) (seq uint64, err error) {
	file, err := b.openIntactFile()
	if err != nil {
		return 0, err
	}
	err = decodeSnapshot(io.TeeReader(file, w), func(header *datanodepb.SnapshotHeader, data *bufio.Reader) error {
		seq = header.GetSequence()
		_, err := io.Copy(io.Discard, data)
		return err
	})
	return seq, errors.Join(err, file.Close())
}

func (b *memoryBackend) readSnapshot(from io.Reader, install installer) error {
	receive := func(w io.Writer) error {
		_, err := io.Copy(w, from)
		return err
	}
	return b.r.withTempSnapshot(receive, func(path string) error {
		return readSnapshot(path, func(header *datanodepb.SnapshotHeader, _ *bufio.Reader) error {
			if header.GetMachine() != 0 {
				return errOtherKind
			}
			if err := b.r.s.storage.noteDataVersion(stateVersionOf(header)); err != nil {
				return err
			}
			return install(positionOf(header), func() error { return b.replaceBy(path) })
		})
	})
}

// replaceBy makes the snapshot of a peer the state. The earlier states may be wrong.
func (b *memoryBackend) replaceBy(path string) error {
	if err := os.RemoveAll(b.r.path(fallbackFile)); err != nil {
		return err
	}
	if err := b.r.replaceSnapshot(path); err != nil {
		return err
	}
	_, err := b.load()
	return err
}

func (b *memoryBackend) saveState(dir string, _ func(string, []byte) error) (seq uint64, err error) {
	err = b.r.withTurn(func() error {
		seq = b.r.checkpointSeq.Load()
		return os.Link(b.r.path(snapshotFile), filepath.Join(dir, snapshotFile))
	})
	return seq, err
}
