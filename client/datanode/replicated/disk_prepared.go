package replicated

import (
	"fmt"
	"math/rand/v2"

	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv/client/datanode"
	"github.com/metasrv/metasrv/client/datanode/internal/sharedlog"
	datanodepb "github.com/metasrv/metasrv/proto/metasrv/datanode/v1"
)

// The header of a complete target is the only entry of its log until the switch. So all targets of
// a table share a sync in the pause.
const (
	// preparedEpoch is the lowest epoch of that entry. No leader reaches it.
	preparedEpoch = 1 << 63
	// A header above maxPreparedBytes goes to its file. Few regions have so many write ids.
	maxPreparedBytes = 64 << 10
)

func (b *diskBackend) logHasHeader() bool { return b.r.log.End().Epoch >= preparedEpoch }

// markComplete durably stores the header of a target whose machine is synced.
func (b *diskBackend) markComplete(header *datanodepb.SnapshotHeader) error {
	m := b.machine.Load()
	if header.Machine = uint32(m.slot); proto.Size(header) > maxPreparedBytes {
		b.copy.fileIncomplete = false
		return b.saveHeader(header, m)
	}
	data, err := proto.Marshal(header)
	if err != nil {
		return err
	}
	// The epoch is random, because the log takes entries with the same position to be equal.
	return b.r.log.Append(datanode.Position{}, []*datanodepb.Entry{{Epoch: preparedEpoch | rand.Uint64(), Value: data}})
}

// markIncomplete makes the next process distrust the machine m, before that changes.
func (b *diskBackend) markIncomplete(m *openMachine) error {
	if b.logHasHeader() {
		if err := b.r.log.Reset(datanode.Position{}); err != nil {
			return err
		}
	}
	if b.copy.fileIncomplete && m == b.machine.Load() {
		return nil
	}
	header := &datanodepb.SnapshotHeader{Filling: true}
	err := b.r.withTurn(func() error { return b.switchTo(m, header, progressOf(header)) })
	b.copy.fileIncomplete = err == nil
	return err
}

// loadPrepared returns the header in the log if the one from the file is incomplete.
func (b *diskBackend) loadPrepared(fromFile *datanodepb.SnapshotHeader) (*datanodepb.SnapshotHeader, error) {
	if !b.logHasHeader() || !fromFile.GetFilling() || len(fromFile.GetSources()) > 0 {
		return fromFile, nil
	}
	_, entries, err := b.r.log.Read(0, 1, maxPreparedBytes)
	if err != nil && b.r.acceptsLoss() {
		return fromFile, b.r.log.Reset(datanode.Position{}) // the copy starts again
	} else if err != nil {
		return nil, fmt.Errorf("%w: the header of the copy: %w", sharedlog.ErrDamaged, err)
	}
	header := &datanodepb.SnapshotHeader{}
	return header, proto.Unmarshal(entries[0].GetValue(), header)
}

// endCopy moves the header to its file, because the log is about to begin.
func (b *diskBackend) endCopy() error {
	if b.copy.cursors = nil; !b.logHasHeader() {
		return nil
	}
	b.copy.fileIncomplete = false
	return b.r.withTurn(func() error { return b.saveHeader(targetHeader(b.r.current.Load(), b.r.fill.saved), b.machine.Load()) })
}
