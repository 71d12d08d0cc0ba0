package replicated

import (
	"bufio"
	"cmp"
	"context"
	"io"
	"sync"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client/datanode"
	"github.com/metasrv/metasrv/internal/sleep"
	datanodepb "github.com/metasrv/metasrv/proto/metasrv/datanode/v1"
)

const (
	// maxBackupCalls is the number of exports and imports that a node runs at a time. They are not
	// in the queue of copies, because a throttled backup must not delay a repair.
	maxBackupCalls = 2
	// keepaliveInterval is the time between the empty responses of a call.
	keepaliveInterval = 5 * time.Second
	// backupStallTimeout ends a call that moves no data, and so frees its slot and its snapshot.
	backupStallTimeout = 10 * time.Minute
	// exportPartBytes is the size of the data in one response.
	exportPartBytes = 256 << 10

	machineFormat = "replicated.StateMachine"
	engineFormat  = "replicated.Engine"
)

var (
	// errCannotImport means that the datanode's program can't use a backup, however often it tries.
	errCannotImport = &metasrv.Error{Kind: metasrv.KindFailedPrecondition, Reason: "CANNOT_IMPORT"}

	errBackupStalled = metasrv.ErrNotReady.With("the call has moved no data for %s", backupStallTimeout)
	errStopping      = metasrv.ErrNotReady.With("the datanode is stopping")
)

// backupRegions are the regions of a datanode with a disk, or with a shared store.
type backupRegions interface {
	// snapshotFormat returns machineFormat or engineFormat.
	snapshotFormat() string
	// cohortVersion returns the data version that metasrv has named.
	cohortVersion() uint32
	beginExport(ctx context.Context, route *datanode.Route) (*regionExport, error)
	// importReplica may return without reading the snapshot. It calls openSnapshot at most once.
	importReplica(ctx context.Context, first *datanodepb.ImportRequest, openSnapshot snapshotOpener) (*datanodepb.CreateReplicaResponse, error)
}

// snapshotOpener asks the caller of Import for the snapshot.
type snapshotOpener func() (io.Reader, error)

// regionExport is a snapshot of a region leader.
type regionExport struct {
	// serving ends when the export must let the region go.
	serving     context.Context
	storedBytes int64
	write       func(io.Writer) error
	// confirm returns nil if the state up to end has all acknowledged writes, and no others.
	confirm func(end datanode.Position) error
}

// backupService implements the gRPC service Backup.
type backupService struct {
	datanodepb.UnimplementedBackupServer
	*process
	regions backupRegions
	// slots has an element for each running call.
	slots chan struct{}
}

func newBackupService(p *process, regions backupRegions) *backupService {
	return &backupService{process: p, regions: regions, slots: make(chan struct{}, maxBackupCalls)}
}

// backupCall is an export or an import. Its slot is free once ctx has ended, even if the program
// hangs.
type backupCall struct {
	ctx     context.Context
	cancel  context.CancelCauseFunc
	stalled *time.Timer
	// stopKeepalives returns once no empty response is being sent. It can be repeated.
	stopKeepalives func()
}

// newCall returns a call that ends with its stream, or when the node stops.
func (s *backupService) newCall(stream context.Context) *backupCall {
	call := &backupCall{}
	call.ctx, call.cancel = context.WithCancelCause(stream)
	call.cancelWhenDone(s.stopped, errStopping)
	return call
}

func (c *backupCall) cancelWhenDone(other context.Context, cause error) {
	forget := context.AfterFunc(other, func() { c.cancel(cause) })
	context.AfterFunc(c.ctx, func() { forget() })
}

// startKeepalives sends empty responses until stopKeepalives, or until the call ends.
func (c *backupCall) startKeepalives(sendEmpty func() error) {
	ctx, stop := context.WithCancel(c.ctx)
	var sending sync.WaitGroup
	sending.Go(func() {
		for sleep.For(ctx, keepaliveInterval) {
			_ = sendEmpty() // a broken stream ends the call
		}
	})
	c.stopKeepalives = func() {
		stop()
		sending.Wait()
	}
}

// acquire waits for one of slots.
func (c *backupCall) acquire(slots chan struct{}) error {
	select {
	case slots <- struct{}{}:
	case <-c.ctx.Done():
		return context.Cause(c.ctx)
	}
	c.stalled = time.AfterFunc(backupStallTimeout, func() { c.cancel(errBackupStalled) })
	context.AfterFunc(c.ctx, func() {
		c.stalled.Stop()
		<-slots
	})
	return nil
}

func (c *backupCall) noteProgress() { c.stalled.Reset(backupStallTimeout) }

func (s *backupService) Export(request *datanodepb.ExportRequest, stream datanodepb.Backup_ExportServer) error {
	return datanode.ToGRPC(s.export(request.GetRoute(), stream))
}

func (s *backupService) export(route *datanode.Route, stream datanodepb.Backup_ExportServer) error {
	call := s.newCall(stream.Context())
	call.startKeepalives(func() error { return stream.Send(&datanodepb.ExportResponse{}) })
	defer call.stopKeepalives()
	if err := call.acquire(s.slots); err != nil {
		return err
	}
	export, err := s.regions.beginExport(call.ctx, route)
	if err != nil {
		return err
	}
	call.cancelWhenDone(export.serving, errClosed)

	// The program writes to a pipe, so that it never waits for a slow caller once the call has
	// ended.
	snapshot, program := io.Pipe()
	context.AfterFunc(call.ctx, func() { _ = program.CloseWithError(context.Cause(call.ctx)) }) // it never fails
	go func() { _ = program.CloseWithError(export.write(program)) }()
	return decodeSnapshot(snapshot, func(header *datanodepb.SnapshotHeader, data *bufio.Reader) error {
		if err := export.confirm(positionOf(header)); err != nil {
			return err
		}
		call.stopKeepalives()
		info := s.describe(header, export.storedBytes)
		if err := stream.Send(&datanodepb.ExportResponse{Info: info}); err != nil || info.GetEmpty() {
			return err
		}
		return sendPortable(call, stream, header, data)
	})
}

func (s *backupService) describe(header *datanodepb.SnapshotHeader, storedBytes int64) *datanodepb.SnapshotInfo {
	return &datanodepb.SnapshotInfo{
		Format: s.regions.snapshotFormat(), Program: s.build.name, DataVersion: stateVersionOf(header), Schema: header.GetSchema(),
		StoredBytes: uint64(storedBytes), Empty: header.GetSequence() == 0,
	}
}

// sendPortable sends a snapshot as the first entry of a new region. It leaves out what belongs to
// the old region: its id, its position, and the ids and outcomes of its writes.
func sendPortable(call *backupCall, stream datanodepb.Backup_ExportServer, header *datanodepb.SnapshotHeader, data io.Reader) error {
	portable := &datanodepb.SnapshotHeader{
		Epoch: datanode.InheritedEntry.Epoch, Sequence: datanode.InheritedEntry.Seq,
		Schema: header.GetSchema(), Machine: header.GetMachine(), DataVersion: header.GetDataVersion(), Build: header.GetBuild(),
	}
	parts := bufio.NewWriterSize(&partWriter{ctx: call.ctx, send: func(part []byte) error {
		call.noteProgress()
		sum := newChecksum()
		sum.Write(part)
		return stream.Send(&datanodepb.ExportResponse{Data: part, Crc32C: sum.Sum32()})
	}}, exportPartBytes)
	err := encodeSnapshot(parts, portable, func(w io.Writer) error {
		_, err := io.CopyBuffer(w, struct{ io.Reader }{data}, make([]byte, exportPartBytes)) // WriteTo would copy 4 KiB at a time
		return err
	})
	if err != nil {
		return err
	}
	return parts.Flush()
}

func (s *backupService) Import(stream datanodepb.Backup_ImportServer) error {
	created, err := s.importReplica(stream)
	if err != nil {
		return datanode.ToGRPC(err)
	}
	return stream.Send(&datanodepb.ImportResponse{Created: created})
}

func (s *backupService) importReplica(stream datanodepb.Backup_ImportServer) (*datanodepb.CreateReplicaResponse, error) {
	first, err := stream.Recv()
	if err != nil {
		return nil, err
	}
	if err := s.checkImport(first.GetInfo()); err != nil {
		return nil, err
	}
	call := s.newCall(stream.Context())
	sendEmpty := func() error { return stream.Send(&datanodepb.ImportResponse{}) }
	call.startKeepalives(sendEmpty)
	defer func() { call.stopKeepalives() }()
	if err := call.acquire(s.slots); err != nil {
		return nil, err
	}
	next := func() ([]byte, error) {
		request, err := stream.Recv()
		call.noteProgress()
		return request.GetData(), cmp.Or(context.Cause(call.ctx), err)
	}
	return s.regions.importReplica(call.ctx, first, func() (io.Reader, error) {
		call.stopKeepalives()
		defer call.startKeepalives(sendEmpty)
		return &partReader{next: next}, stream.Send(&datanodepb.ImportResponse{WantsData: true})
	})
}

// checkImport returns an error if the program can't use a snapshot, or may not use it yet.
func (s *backupService) checkImport(info *datanodepb.SnapshotInfo) error {
	version := info.GetDataVersion()
	switch {
	case info.GetFormat() != s.regions.snapshotFormat():
		return errCannotImport.With("the backup has the format %q from the program %q, but the datanode's program needs %q",
			info.GetFormat(), info.GetProgram(), s.regions.snapshotFormat())
	case info.GetEmpty():
		return nil
	case !s.build.versions.Supports(version):
		return errCannotImport.With("the backup has data version %d from the program %q, but the datanode's program supports %s",
			version, info.GetProgram(), s.build.versions)
	case version > max(s.build.lowestVersion(), s.regions.cohortVersion()): // other datanodes may lack it
		return metasrv.ErrNotReady.With("the backup has data version %d, which the datanodes don't use yet; see: metactl data-version show", version)
	}
	return nil
}
