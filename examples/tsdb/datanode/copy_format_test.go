package datanode_test

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"google.golang.org/grpc"

	tsdbpb "github.com/metasrv/metasrv/examples/tsdb/proto/tsdb/v1"
)

// copyReceiver is a follower that needs a copy, and passes on the files that it receives.
type copyReceiver struct {
	hangingFollower
	readsChunkedFiles bool
	files             chan []byte
}

func (c *copyReceiver) Status(context.Context, *tsdbpb.StatusRequest) (*tsdbpb.StatusResponse, error) {
	return &tsdbpb.StatusResponse{ReadsChunkedFiles: c.readsChunkedFiles}, nil
}

func (c *copyReceiver) Install(stream grpc.ClientStreamingServer[tsdbpb.InstallRequest, tsdbpb.InstallResponse]) error {
	var file []byte
	part, err := stream.Recv()
	for ; err == nil; part, err = stream.Recv() {
		file = append(file, part.GetData()...)
	}
	select {
	case c.files <- file:
	default:
	}
	return err
}

// A follower that refuses each copy must not keep its leader busy with new ones.
func TestFailedCopyIsRetriedAfterAPause(t *testing.T) {
	simulated(t, func(t *testing.T) {
		receiver := &copyReceiver{readsChunkedFiles: true, files: make(chan []byte, 1000)}
		sendCopies(t, receiver)
		time.Sleep(10 * time.Second)
		if n := len(receiver.files); n < 2 || n > 6 {
			t.Errorf("%d copies in 10 s", n)
		}
	})
}

func TestCopyHasAFormatThatTheFollowerReads(t *testing.T) {
	t.Parallel()
	for _, format := range []int{3, 4} {
		t.Run(fmt.Sprint(format), func(t *testing.T) { simulated(t, func(t *testing.T) { testCopyFormat(t, format) }) })
	}
}

// sendCopies starts the leader of a chunked region, and waits for its first copy to receiver.
func sendCopies(t *testing.T, receiver *copyReceiver) {
	m, s := startMetasrv(t), schema("host", "t")
	s.Version, s.LastColumnId = 1, uint64(len(s.Columns))
	for i, c := range s.Columns {
		c.Id, c.OriginalName = uint64(i+1), c.Name
	}
	createAll(t, s, startAll(t, m, 1)...)
	server := grpc.NewServer()
	tsdbpb.RegisterDatanodeServer(server, receiver)
	config := regionConfig(3, 5, 10, 11)
	config.Replicas[1].Peer.Addr = serve(t, server)
	m.tell(1, promote(config))
	eventually(t, "the copy", func() bool { return len(receiver.files) > 0 })
}

func testCopyFormat(t *testing.T, want int) {
	receiver := &copyReceiver{readsChunkedFiles: want == 4, files: make(chan []byte, 1)}
	sendCopies(t, receiver)
	path := filepath.Join(t.TempDir(), "copy.db")
	db, err := sql.Open("sqlite", path)
	if err := errors.Join(err, os.WriteFile(path, <-receiver.files, 0o600)); err != nil {
		t.Fatal(err)
	}
	var format int
	err = db.QueryRowContext(t.Context(), "SELECT value FROM meta WHERE key = 'format'").Scan(&format)
	if err := errors.Join(err, db.Close()); err != nil || format != want {
		t.Errorf("the copy has the format %d, want %d: %v", format, want, err)
	}
}
