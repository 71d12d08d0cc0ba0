package replicated

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"io"
	"net"

	"github.com/metasrv/metasrv/client/datanode"
	"github.com/metasrv/metasrv/client/datanode/shared"
	"github.com/metasrv/metasrv/internal/objectlog"
	datanodepb "github.com/metasrv/metasrv/proto/metasrv/datanode/v1"
)

// sharedBackups implements backupRegions for a datanode on shared storage.
type sharedBackups struct {
	node   *shared.Node[*sharedRegion]
	engine *objectEngine
}

func (sharedBackups) snapshotFormat() string { return machineFormat }

func (b sharedBackups) cohortVersion() uint32 { return b.node.DataVersion() }

// beginExport copies the state to memory, so the export doesn't depend on the region afterwards.
func (b sharedBackups) beginExport(ctx context.Context, route *datanode.Route) (*regionExport, error) {
	var snapshot net.Buffers
	parts := &partWriter{ctx: ctx, send: func(part []byte) error {
		snapshot = append(snapshot, bytes.Clone(part))
		return nil
	}}
	buffered := bufio.NewWriterSize(parts, exportPartBytes)
	err := b.node.Read(ctx, route, func(ctx context.Context, r *sharedRegion) (int, error) {
		return 0, r.withFinalState(ctx, func(header *datanodepb.SnapshotHeader) error {
			return errors.Join(encodeSnapshot(buffered, header, r.machine.writeTo), buffered.Flush())
		})
	})
	if err != nil {
		return nil, err
	}
	write := func(w io.Writer) error {
		_, err := snapshot.WriteTo(w)
		return err
	}
	confirmed := func(datanode.Position) error { return nil } // Read has checked the lease
	return &regionExport{serving: ctx, storedBytes: parts.sent, write: write, confirm: confirmed}, nil
}

func (b sharedBackups) importReplica(
	ctx context.Context, first *datanodepb.ImportRequest, openSnapshot snapshotOpener,
) (*datanodepb.CreateReplicaResponse, error) {
	if first.GetInfo().GetEmpty() {
		return b.node.CreateReplica(ctx, first.GetReplica())
	}
	return b.node.CreateReplicaWith(ctx, first.GetReplica(), sharedImport{b.engine, openSnapshot})
}

// sharedImport is a shared.Creator that stores a region with the rows of a backup.
type sharedImport struct {
	engine       *objectEngine
	openSnapshot snapshotOpener
}

// Create passes the snapshot through a machine. That shows whether the program can read it, and
// gives the state the schema that the region keeps for life.
func (i sharedImport) Create(ctx context.Context, info shared.RegionInfo) error {
	snapshot, err := i.openSnapshot()
	if err != nil {
		return err
	}
	machine := i.engine.emptyMachine(info, false)
	err = decodeSnapshot(snapshot, func(header *datanodepb.SnapshotHeader, data *bufio.Reader) error {
		restoreErr := machine.restore(header, data)
		if _, err := io.Copy(io.Discard, data); err != nil { // verifies the checksum
			return err
		}
		if restoreErr != nil {
			return errCannotImport.With("%v", restoreErr)
		}
		machine.setSchema(info.Table.GetSchema())
		header = machine.describe(&datanodepb.SnapshotHeader{Epoch: header.GetEpoch(), Sequence: header.GetSequence(), Schema: machine.schema})
		return objectlog.Create(ctx, i.engine.logConfig(info), func(w io.Writer) error { return encodeSnapshot(w, header, machine.writeTo) })
	})
	return errors.Join(err, machine.close())
}
