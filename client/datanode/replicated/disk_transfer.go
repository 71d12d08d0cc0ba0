package replicated

import (
	"bufio"
	"cmp"
	"errors"
	"fmt"
	"io"
	"math"

	"google.golang.org/protobuf/encoding/protodelim"

	"github.com/metasrv/metasrv"
	datanodepb "github.com/metasrv/metasrv/proto/metasrv/datanode/v1"
)

func (b *diskBackend) writeSnapshot(w io.Writer) (uint64, error) {
	v, err := b.view()
	if err != nil {
		return 0, err
	}
	defer v.close()
	header := v.header()
	header.Machine = uint32(v.machine.slot)
	return v.applied.Seq, encodeSnapshot(w, header, func(w io.Writer) error {
		return v.copyRows(everyKey, func(rows []Row) error {
			list := &datanodepb.Rows{}
			for _, row := range rows {
				list.Rows = append(list.Rows, &datanodepb.Row{Key: []byte(row.Key), Value: row.Value})
			}
			_, err := protodelim.MarshalTo(w, list)
			return err
		})
	})
}

func (b *diskBackend) readSnapshot(from io.Reader, install installer) error {
	return decodeSnapshot(from, func(header *datanodepb.SnapshotHeader, data *bufio.Reader) error {
		if header.GetMachine() == 0 {
			return errOtherKind
		}
		version := cmp.Or(stateVersionOf(header), b.r.s.build.lowestVersion())
		if err := b.r.s.build.checkVersion(version, "the snapshot"); err != nil {
			return err
		}
		if err := b.r.s.storage.noteDataVersion(stateVersionOf(header)); err != nil {
			return err
		}
		return b.withSpare(func(m *openMachine) error {
			if err := b.announceVersion(m, version); err != nil {
				return err
			}
			if err := b.receiveRows(m, data); err != nil {
				return err
			}
			if err := b.syncAt(m, header); err != nil {
				return err
			}
			return install(positionOf(header), func() error { return b.switchTo(m, header, progressOf(header)) })
		})
	})
}

// announceVersion tells a machine the data version of the rows that it will load.
func (b *diskBackend) announceVersion(m *openMachine, version uint32) error {
	if !b.r.s.build.versions.IsDeclared() {
		return nil
	}
	return m.use(func() error { return m.Apply(Batch{DataVersion: version}) })
}

func (b *diskBackend) receiveRows(m *openMachine, data *bufio.Reader) error {
	for {
		list := &datanodepb.Rows{}
		if err := (protodelim.UnmarshalOptions{MaxSize: math.MaxInt32}).UnmarshalFrom(data, list); errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return err
		}
		if err := b.loadRows(m, rowsOf(list.GetRows())); err != nil {
			return err
		}
	}
}

func rowsOf(list []*datanodepb.Row) []Row {
	rows := make([]Row, len(list))
	for i, row := range list {
		rows[i] = Row{string(row.GetKey()), row.GetValue()}
	}
	return rows
}

func (b *diskBackend) loadRows(m *openMachine, rows []Row) error {
	if len(rows) == 0 {
		return nil
	}
	var bytes int64
	for _, row := range rows {
		bytes += int64(len(row.Key) + len(row.Value))
	}
	if err := checkRoom(b.r.s.storage.diskUsage(), bytes); err != nil {
		return err
	}
	if err := m.use(func() error { return m.Load(rows) }); err != nil {
		return fmt.Errorf("DiskMachine.Load: %w", err)
	}
	return nil
}

// syncAt makes a copy durable, at the position of header.
func (b *diskBackend) syncAt(m *openMachine, header *datanodepb.SnapshotHeader) error {
	last := Batch{Position: positionOf(header), Schema: header.GetSchema(), DataVersion: cmp.Or(stateVersionOf(header), b.r.s.build.lowestVersion())}
	if err := m.use(func() error { return m.Apply(last) }); err != nil {
		return err
	}
	return b.engine.sync()
}

// switchTo durably makes m the replica's machine. The caller has the turn.
func (b *diskBackend) switchTo(m *openMachine, header *datanodepb.SnapshotHeader, p progress) error {
	if err := b.saveHeader(header, m); err != nil {
		return err
	}
	b.r.mu.Lock()
	defer b.r.mu.Unlock()
	if old := b.machine.Swap(m); old != m {
		b.incoming.Store(old)
	}
	b.r.setProgress(p)
	return nil
}

// withSpare calls fill with an empty machine. Afterwards it drops the machine that is not in use.
// A stopped replica keeps both, because its header may name either.
func (b *diskBackend) withSpare(fill func(*openMachine) error) error {
	if !b.spareMu.TryLock() {
		return metasrv.ErrNotReady.With("region %s is still receiving another snapshot", b.r.info.Region)
	}
	defer b.spareMu.Unlock()
	// Using the current machine delays Close, after which a new replica may have these names.
	current := b.machine.Load()
	err := current.use(func() error {
		if err := b.drop(current.slot.other()); err != nil {
			return err
		}
		m, err := b.open(current.slot.other())
		b.incoming.Store(m)
		return err
	})
	if err != nil {
		return err
	}
	err = fill(b.incoming.Load())
	current = b.machine.Load()
	err = errors.Join(err, b.incoming.Load().close())
	return errors.Join(err, current.use(func() error { return b.drop(current.slot.other()) }))
}
