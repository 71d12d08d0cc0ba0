package replicated

import (
	"bufio"
	"cmp"
	"context"
	"io"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client/datanode"
	datanodepb "github.com/metasrv/metasrv/proto/metasrv/datanode/v1"
)

const (
	// maxBackupCalls is the number of exports and imports that a node runs at a time. They are not
	// in the queue of copies, because a throttled backup must not delay a repair.
	maxBackupCalls = 2
	// waitingInterval is the time between the empty responses of a call that waits for its place.
	waitingInterval = 5 * time.Second
	// backupStallTimeout ends a call that moves no data, and so frees its place and its snapshot.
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
	// places has an element for each running call.
	places chan struct{}
}

func newBackupService(p *process, regions backupRegions) *backupService {
	return &backupService{process: p, regions: regions, places: make(chan struct{}, maxBackupCalls)}
}

// backupCall is a running export or import. Its place is free once ctx has ended, even if the
// program hangs.
type backupCall struct {
	ctx     context.Context
	cancel  context.CancelCauseFunc
	stalled *time.Timer
}

func (c *backupCall) noteProgress() { c.stalled.Reset(backupStallTimeout) }

// endWith lets the call end with another context.
func (c *backupCall) endWith(other context.Context, cause error) {
	forget := context.AfterFunc(other, func() { c.cancel(cause) })
	context.AfterFunc(c.ctx, func() { forget() })
}

// admit waits for a place, and calls sendWaiting meanwhile. The call ends with stream.
func (s *backupService) admit(stream context.Context, sendWaiting func() error) (*backupCall, error) {
	for {
		select {
		case s.places <- struct{}{}:
			return s.startCall(stream), nil
		case <-s.stopped.Done():
			return nil, errStopping
		case <-stream.Done():
			return nil, stream.Err()
		case <-time.After(waitingInterval):
		}
		if err := sendWaiting(); err != nil {
			return nil, err
		}
	}
}

func (s *backupService) startCall(stream context.Context) *backupCall {
	call := &backupCall{}
	call.ctx, call.cancel = context.WithCancelCause(stream)
	call.stalled = time.AfterFunc(backupStallTimeout, func() { call.cancel(errBackupStalled) })
	call.endWith(s.stopped, errStopping)
	context.AfterFunc(call.ctx, func() {
		call.stalled.Stop()
		<-s.places
	})
	return call
}

func (s *backupService) Export(request *datanodepb.ExportRequest, stream datanodepb.Backup_ExportServer) error {
	return datanode.ToGRPC(s.export(request.GetRoute(), stream))
}

func (s *backupService) export(route *datanode.Route, stream datanodepb.Backup_ExportServer) error {
	call, err := s.admit(stream.Context(), func() error { return stream.Send(&datanodepb.ExportResponse{}) })
	if err != nil {
		return err
	}
	export, err := s.regions.beginExport(call.ctx, route)
	if err != nil {
		return err
	}
	call.endWith(export.serving, errClosed)

	// The program writes to a pipe, so that it never waits for a slow caller once the call has
	// ended.
	snapshot, program := io.Pipe()
	context.AfterFunc(call.ctx, func() { _ = program.CloseWithError(context.Cause(call.ctx)) }) // it never fails
	go func() { _ = program.CloseWithError(export.write(program)) }()
	return decodeSnapshot(snapshot, func(header *datanodepb.SnapshotHeader, data *bufio.Reader) error {
		if err := export.confirm(positionOf(header)); err != nil {
			return err
		}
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
		return stream.Send(&datanodepb.ExportResponse{Data: part})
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
	call, err := s.admit(stream.Context(), func() error { return stream.Send(&datanodepb.ImportResponse{}) })
	if err != nil {
		return nil, err
	}
	next := func() ([]byte, error) {
		request, err := stream.Recv()
		call.noteProgress()
		return request.GetData(), cmp.Or(context.Cause(call.ctx), err)
	}
	return s.regions.importReplica(call.ctx, first, func() (io.Reader, error) {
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
