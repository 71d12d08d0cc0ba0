package e2e

import (
	"bufio"
	"errors"
	"io"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/metasrv/metasrv/internal/proc"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// metactlMemory is the maximum memory that metactl may take, whatever the size of the cluster.
const metactlMemory = 200 << 20

// Operators must get whole lists from metactl, also from a large cluster. See TestExpensiveRequests
// for OVERLOAD. If it is set, the default timeout of metactl must be enough.
func TestLargeClusterIsShown(t *testing.T) {
	t.Parallel()
	c := prepareCluster(t, t.TempDir())
	c.members = c.members[:1]
	c.startAll()
	e := expensiveLoad{m: c.members[0], scale: overloadFactor(t)}
	e.fill(t)
	stats, err := c.client().Cluster().Stats(t.Context(), &metasrvpb.StatsRequest{})
	if err != nil {
		t.Fatal(err)
	}
	nodes, err := c.client().ListNodes(t.Context(), &metasrvpb.ListNodesRequest{})
	if err != nil {
		t.Fatal(err)
	}
	tables, regions := int(stats.GetTables()), int(stats.GetRegions())
	t.Logf("%d nodes, %d tables, %d regions", len(nodes.GetNodes()), tables, regions)
	for _, test := range []struct {
		command string
		// lines is the smallest number of lines of the output.
		lines int
	}{
		{"status", 2},
		{"top --once", 10},
		{"node list", 1 + len(nodes.GetNodes())},
		{"table list", 1 + tables},
		{"region list", 1 + regions},
		{"region list --node " + strconv.FormatUint(nodes.GetNodes()[0].GetPeer().GetId(), 10), 2},
		{"region list --problem", 0},
	} {
		t.Run(test.command, func(t *testing.T) {
			cmd := c.command(strings.Fields(test.command)...)
			if os.Getenv("OVERLOAD") != "" {
				cmd = exec.Command(metactl, append(strings.Fields(test.command), "--endpoints", e.m.GRPC)...)
			}
			out, err := cmd.StdoutPipe()
			if err != nil {
				t.Fatal(err)
			}
			began := time.Now()
			if err := cmd.Start(); err != nil {
				t.Fatal(err)
			}
			lines, first, memory := 0, time.Duration(0), int64(0)
			for read := bufio.NewReader(out); ; lines++ {
				if _, err = read.ReadSlice('\n'); err != nil {
					break
				}
				if lines == 0 {
					first = time.Since(began)
				}
				if lines%10_000 == 0 {
					memory = max(memory, proc.MemoryOf(cmd.Process.Pid).Resident)
				}
			}
			err = errors.Join(cmd.Wait(), ignoreEnd(err))
			t.Logf("%d lines, the first after %s, all after %s, with %d MB",
				lines, first.Round(time.Millisecond), time.Since(began).Round(time.Millisecond), memory>>20)
			if took := time.Since(began); test.command == "region list" {
				member := timeRegionPages(t, c.client())
				t.Logf("%.1f times the %s in which the member sends the pages", took.Seconds()/member.Seconds(), member.Round(time.Millisecond))
			}
			// With a single member, the cluster tolerates no failure.
			if degraded := test.command == "status" && cmd.ProcessState.ExitCode() == 3; err != nil && !degraded || lines < test.lines {
				t.Errorf("%d lines, want %d; %v", lines, test.lines, err)
			}
			if memory > metactlMemory {
				t.Errorf("metactl took %d MB", memory>>20)
			}
		})
	}
}

// timeRegionPages returns how long it takes to receive all regions, without decoding them.
func timeRegionPages(t *testing.T, conn grpc.ClientConnInterface) time.Duration {
	t.Helper()
	tokenField := (&metasrvpb.ListRegionsResponse{}).ProtoReflect().Descriptor().Fields().ByName("next_page_token").Number()
	began := time.Now()
	for req := (&metasrvpb.ListRegionsRequest{Limit: 5000}); ; {
		page := &emptypb.Empty{}
		if err := conn.Invoke(t.Context(), metasrvpb.Cluster_ListRegions_FullMethodName, req, page); err != nil {
			t.Fatal(err)
		}
		req.PageToken = ""
		for b := page.ProtoReflect().GetUnknown(); len(b) > 0; {
			field, _, n := protowire.ConsumeField(b)
			if field == tokenField {
				req.PageToken, _ = protowire.ConsumeString(b[protowire.SizeTag(field):])
			}
			b = b[n:]
		}
		if req.PageToken == "" {
			return time.Since(began)
		}
	}
}

func ignoreEnd(err error) error {
	if errors.Is(err, io.EOF) {
		return nil
	}
	return err
}
