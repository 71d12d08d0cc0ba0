// Package kitfolders starts datanodes of the kit on the folders that a release has stored.
package kitfolders

import (
	"archive/zip"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"google.golang.org/grpc"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client/datanode/replicated"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// Unpack returns a temporary folder with the content of a zip file.
func Unpack(t *testing.T, file string) string {
	t.Helper()
	archive, err := zip.OpenReader(file)
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	if err := errors.Join(os.CopyFS(dir, archive), archive.Close()); err != nil {
		t.Fatal(err)
	}
	return dir
}

// CheckText ends the test unless a file has the given text.
func CheckText(t *testing.T, file, got string) {
	t.Helper()
	want, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	if diff := cmp.Diff(string(want), got); diff != "" {
		t.Fatalf("the folders differ from %s (-want +got):\n%s", file, diff)
	}
}

// RunFunc runs a datanode until ctx is done, as replicated.Run does.
type RunFunc func(ctx context.Context, cfg replicated.Config) error

// StartDatanode runs a datanode until the test ends, and returns its first report as text. That
// report shows the folder before metasrv can repair a replica.
func StartDatanode(t *testing.T, cfg replicated.Config, run RunFunc) (report string) {
	t.Helper()
	reports := make(chan string, 1)
	cfg.Logger = slog.New(slog.NewTextHandler(t.Output(), nil))
	cfg.Metasrv.DialOptions = append(slices.Clip(cfg.Metasrv.DialOptions), recordReports(reports))
	var running sync.WaitGroup
	t.Cleanup(running.Wait)
	running.Go(func() {
		if err := run(t.Context(), cfg); err != nil {
			t.Errorf("node %d: %v", cfg.ID, err)
		}
	})
	select {
	case report = <-reports:
	case <-time.After(time.Minute):
		t.Fatalf("node %d has sent no report", cfg.ID)
	}
	return report
}

func recordReports(reports chan<- string) grpc.DialOption {
	return grpc.WithChainStreamInterceptor(func(
		ctx context.Context, desc *grpc.StreamDesc, conn *grpc.ClientConn, method string, open grpc.Streamer, options ...grpc.CallOption,
	) (grpc.ClientStream, error) {
		stream, err := open(ctx, desc, conn, method, options...)
		return reportRecorder{stream, reports}, err
	})
}

// reportRecorder offers each full report of a heartbeat stream to a channel, as text.
type reportRecorder struct {
	grpc.ClientStream
	reports chan<- string
}

func (r reportRecorder) SendMsg(m any) error {
	if beat, _ := m.(*metasrvpb.HeartbeatRequest); beat.GetFullReport() {
		select {
		case r.reports <- describe(beat):
		default:
		}
	}
	return r.ClientStream.SendMsg(m)
}

func describe(beat *metasrvpb.HeartbeatRequest) string {
	var b strings.Builder
	fmt.Fprintf(&b, "node %d storage %s\n", beat.GetPeer().GetId(), beat.GetNode().GetStorageUuid())
	for _, s := range beat.GetRegionStats() {
		fmt.Fprintf(&b, "  table %s region %s replica %d %s demoted %t epoch %d conf %d end %d/%d\n",
			s.GetTableName().GetTableName(), metasrv.RegionID(s.GetRegionId()), s.GetReplicaId(), s.GetRole(), s.GetDemoted(),
			s.GetLeaderEpoch(), s.GetConfVersion(), s.GetLogEpoch(), s.GetLogSequence())
	}
	return b.String()
}
