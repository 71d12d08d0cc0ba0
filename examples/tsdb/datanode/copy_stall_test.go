package datanode

import (
	"bytes"
	"errors"
	"net"
	"testing"
	"time"

	"google.golang.org/grpc"

	tsdbpb "github.com/metasrv/metasrv/examples/tsdb/proto/tsdb/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// hungDisk is a datanode that accepts a fixed number of parts of a copy. Then its disk hangs.
type hungDisk struct {
	tsdbpb.UnimplementedDatanodeServer

	parts int
}

func (d hungDisk) Install(stream grpc.ClientStreamingServer[tsdbpb.InstallRequest, tsdbpb.InstallResponse]) error {
	for range d.parts {
		if _, err := stream.Recv(); err != nil {
			break
		}
	}
	<-stream.Context().Done()
	return stream.Context().Err()
}

// TestCopyToAHungDiskIsGivenUp checks that a leader gives up a copy to a datanode with a hanging
// disk. Other datanodes need the slot.
func TestCopyToAHungDiskIsGivenUp(t *testing.T) {
	t.Parallel()
	for name, parts := range map[string]int{"while it connects": 0, "while it is sent": 1, "while it is checked": 100} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			l, err := net.Listen("tcp", "127.0.0.1:0")
			if err != nil {
				t.Fatal(err)
			}
			server := grpc.NewServer(grpc.MaxRecvMsgSize(maxMessageBytes))
			tsdbpb.RegisterDatanodeServer(server, hungDisk{parts: parts})
			defer l.Close()
			if parts > 0 {
				go func() { _ = server.Serve(l) }()
			}
			defer server.Stop()
			g := newLedRegion(t)
			g.service.copyTimeout = 100 * time.Millisecond
			done := make(chan error, 1)
			go func() {
				done <- (&sender{region: g}).sendSnapshotFile(t.Context(), &metasrvpb.Peer{Addr: l.Addr().String()}, bytes.NewReader(make([]byte, 2*copyChunkBytes)))
			}()
			select {
			case err := <-done:
				if !errors.Is(err, errCopyStalled) {
					t.Errorf("the copy ends with %v, want %v", err, errCopyStalled)
				}
			case <-time.After(time.Minute):
				t.Error("the copy is still waited for")
			}
		})
	}
}
