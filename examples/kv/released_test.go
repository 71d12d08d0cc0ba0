package main

import (
	"archive/zip"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/client/datanode/replicated"
	"github.com/metasrv/metasrv/client/frontend"
	"github.com/metasrv/metasrv/internal/devtools/membertest"
	datanodepb "github.com/metasrv/metasrv/proto/metasrv/datanode/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/memnet"
)

const (
	fixture = "testdata/04c172bf"
	// memberAddr and the other addresses are those of testdata/record.sh, in a simulated network.
	memberAddr = "127.0.0.1:11004"
)

// A cluster starts from the data folders of a release, with all replicas, keys and write ids.
// testdata/record.sh says how the folders were made.
func TestFoldersOfARelease(t *testing.T) {
	dir := t.TempDir()
	archive, err := zip.OpenReader(fixture + ".zip")
	must(t, err)
	must(t, errors.Join(os.CopyFS(dir, archive), archive.Close()))
	wantReports, err := os.ReadFile(fixture + ".txt")
	must(t, err)

	synctest.Test(t, func(t *testing.T) {
		host := new(memnet.Net).Host(memberAddr)
		startMember(t, host, dir)
		// The first reports show the folders before metasrv can repair a replica.
		reports := startDatanode(t, host, dir, 1) + startDatanode(t, host, dir, 2) + startDatanode(t, host, dir, 3)
		if diff := cmp.Diff(string(wantReports), reports); diff != "" {
			t.Fatalf("the reports differ from %s.txt (-want +got):\n%s", fixture, diff)
		}

		db, err := replicated.NewClient(client.Config{Endpoints: []string{memberAddr}, DialOptions: dialOptions(host)}, dialOptions(host)...)
		must(t, err)
		defer func() { must(t, db.Close()) }()
		retryWrite(t, host, db, "key12", "XKO5DLDIV6LAHKNGZDJTRYVLK2") // the id is in a snapshot
		retryWrite(t, host, db, "key59", "HA6XXCPKLOR4IUWU5YUVNB3LET") // the id is in a log
		for i := range 60 {
			want := []string{"", "first", "split", "merged", "restarted", "restarted"}[i/10]
			if want != "" {
				want += fmt.Sprint(i)
			}
			if got, err := db.Read(t.Context(), "t", fmt.Sprint("key", i), nil); err != nil || string(got) != want {
				t.Errorf("key%d: got %q, %v, want %q", i, got, err, want)
			}
		}
	})
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func dialOptions(host *memnet.Host) []grpc.DialOption {
	return []grpc.DialOption{grpc.WithContextDialer(host.Dial), grpc.WithTransportCredentials(insecure.NewCredentials())}
}

func startMember(t *testing.T, host *memnet.Host, dir string) {
	cfg := membertest.Config(t, host, "127.0.0.1")
	cfg.NodeID, cfg.DataDir, cfg.Logger = "m", filepath.Join(dir, "member"), slog.New(slog.NewTextHandler(t.Output(), nil))
	cfg.GRPCAddr, cfg.RaftAddr, cfg.HTTPAddr = memberAddr, "127.0.0.1:11005", "127.0.0.1:11006"
	membertest.Start(t, cfg)
}

// startDatanode runs a datanode until the test ends, and returns its first report.
func startDatanode(t *testing.T, host *memnet.Host, dir string, id metasrv.NodeID) (report string) {
	addr := fmt.Sprintf("127.0.0.1:1100%d", id)
	listener, err := host.Listen(addr)
	must(t, err)
	began, reports := time.Now(), make(chan string, 1)
	cfg := replicated.Config{Listener: listener, DialOptions: dialOptions(host)}
	cfg.ID, cfg.Addr, cfg.Dir = id, addr, filepath.Join(dir, fmt.Sprintf("node%d", id))
	cfg.Logger = slog.New(slog.NewTextHandler(t.Output(), nil))
	cfg.Keeper = client.NewRegionKeeperWithClock(func() time.Duration { return time.Since(began) })
	cfg.Metasrv = client.Config{Endpoints: []string{memberAddr}, DialOptions: append(dialOptions(host), grpc.WithChainStreamInterceptor(
		func(ctx context.Context, desc *grpc.StreamDesc, conn *grpc.ClientConn, method string, open grpc.Streamer, options ...grpc.CallOption) (grpc.ClientStream, error) {
			stream, err := open(ctx, desc, conn, method, options...)
			return reportRecorder{stream, reports}, err
		}))}
	var running sync.WaitGroup
	t.Cleanup(running.Wait)
	running.Go(func() {
		if err := replicated.Run(t.Context(), cfg, newStore); err != nil {
			t.Errorf("node %d: %v", id, err)
		}
	})
	select {
	case report = <-reports:
	case <-time.After(time.Minute):
		t.Fatalf("node %d has sent no report", id)
	}
	return report
}

// reportRecorder offers each full report of a heartbeat stream to a channel, as text.
type reportRecorder struct {
	grpc.ClientStream
	reports chan<- string
}

func (r reportRecorder) SendMsg(m any) error {
	if beat, _ := m.(*metasrvpb.HeartbeatRequest); beat.GetFullReport() {
		var b strings.Builder
		fmt.Fprintf(&b, "node %d storage %s\n", beat.GetPeer().GetId(), beat.GetNode().GetStorageUuid())
		for _, s := range beat.GetRegionStats() {
			fmt.Fprintf(&b, "  table %s region %s replica %d %s demoted %t epoch %d conf %d end %d/%d\n",
				s.GetTableName().GetTableName(), metasrv.RegionID(s.GetRegionId()), s.GetReplicaId(), s.GetRole(), s.GetDemoted(),
				s.GetLeaderEpoch(), s.GetConfVersion(), s.GetLogEpoch(), s.GetLogSequence())
		}
		select {
		case r.reports <- b.String():
		default:
		}
	}
	return r.ClientStream.SendMsg(m)
}

// retryWrite sends another value under the id of a recorded write. It must have no effect.
func retryWrite(t *testing.T, host *memnet.Host, db *replicated.Client, key, id string) {
	f := frontend.New(db.Metasrv())
	defer f.Close()
	must(t, f.Do(t.Context(), frontend.TableName("t"), frontend.Key(key), func(ctx context.Context, to *metasrvpb.Peer, route *datanodepb.Route) error {
		conn, err := grpc.NewClient("passthrough:///"+to.GetAddr(), dialOptions(host)...)
		if err != nil {
			return err
		}
		defer conn.Close()
		_, err = datanodepb.NewDatanodeClient(conn).Write(ctx, &datanodepb.WriteRequest{Route: route, Key: []byte(key), Value: []byte("applied twice"), WriteId: []byte(id)})
		return err
	}))
}
