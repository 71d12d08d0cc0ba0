package server

import (
	"google.golang.org/grpc"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/server/internal/admit"
)

// maintenanceService implements the Maintenance service. This file has the snapshots. The RPCs for
// members are in maintenance_member.go.
type maintenanceService struct {
	metasrvpb.UnimplementedMaintenanceServer
	*services
}

// Snapshot streams the whole state. The state is at least as new as the request demands.
func (s maintenanceService) Snapshot(req *metasrvpb.SnapshotRequest, stream grpc.ServerStreamingServer[metasrvpb.SnapshotResponse]) error {
	if _, err := s.member.ReadState(stream.Context(), req.GetHeader()); err != nil {
		return err
	}
	leave, err := s.member.AcquireScanSlot(stream.Context(), admit.MaxDownloads)
	if err != nil {
		return err
	}
	defer leave()
	snap := s.member.Snapshot()
	first := &metasrvpb.SnapshotResponse{
		Header:     &metasrvpb.ResponseHeader{Revision: snap.Meta.GetRevision()},
		TotalBytes: uint64(snap.Size()),
	}
	if err := stream.Send(first); err != nil {
		return err
	}
	return snap.Write(chunkWriter{stream})
}

// maxChunk is the largest part of a snapshot in one message, in bytes.
const maxChunk = 1 << 20

// chunkWriter sends the written bytes in messages.
type chunkWriter struct {
	stream grpc.ServerStreamingServer[metasrvpb.SnapshotResponse]
}

func (w chunkWriter) Write(p []byte) (int, error) {
	for sent := 0; sent < len(p); {
		chunk := p[sent:min(len(p), sent+maxChunk)]
		// The caller may reuse p after Send, because gRPC has encoded the message by then.
		if err := w.stream.Send(&metasrvpb.SnapshotResponse{Chunk: chunk}); err != nil {
			return sent, err
		}
		sent += len(chunk)
	}
	return len(p), nil
}
