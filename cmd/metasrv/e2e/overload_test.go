package e2e

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"

	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/internal/devtools/seed"
	"github.com/metasrv/metasrv/internal/devtools/suite"
	"github.com/metasrv/metasrv/internal/proc"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// overload has the load of a test. Its fields are numbers of one member.
type overload struct {
	connections, watches, requests int
	// The senders stop after this many completed writes, if the duration is over too.
	writes   int64
	duration time.Duration
	// memory is the largest allowed size of the member, in bytes.
	memory int64
	// values are the sizes of the written values, in bytes.
	values []int
}

// Clients open many connections and watches, read none of the events, and send requests as fast as
// they can. The member keeps its memory bounded, and datanodes keep their registration.
//
// The number of writes is fixed, because the memory includes the mapped raft log. OVERLOAD is a
// factor for the numbers of clients, and DURATION how long they send instead. With either, the
// memory is only measured. CGROUP is a folder of a cgroup for the member, such as one with limited
// memory.
func TestOverload(t *testing.T) {
	suite.SlowE2E(t)
	load := overload{connections: 100, watches: 500, requests: 200, writes: 2000, memory: 400 << 20, values: []int{100, 16 << 10}}
	factor := overloadFactor(t)
	load.connections, load.watches, load.requests = load.connections*factor, load.watches*factor, load.requests*factor
	if text := os.Getenv("DURATION"); text != "" {
		d, err := time.ParseDuration(text)
		if err != nil {
			t.Fatal(err)
		}
		load.duration = d
	}
	c := prepareCluster(t, t.TempDir(), "--max-requests-inflight", "150")
	c.members = c.members[:1]
	c.members[0].group = os.Getenv("CGROUP")
	disk := &slowDisk{seed: seed.ForSingleRun(t)}
	if load.duration == 0 { // a slow disk would lower the measured rates
		c.members[0].disk = disk
	}
	c.startAll()
	m := c.members[0]
	m.knowsItsLimit(t)
	cl := c.client()
	nodes := c.datanodes(cl, 3)
	first := nodes[1].Incarnation()

	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	conns := load.connect(t, m.GRPC)
	load.watch(ctx, t, conns)
	silence := longestSilence(ctx, t, cl)
	responded, refused := load.send(ctx, t, conns, disk)
	longest := silence()
	peak := peakMemory(t, m.PID())
	t.Logf("%d connections, %d watches that read nothing, %d senders: %d requests answered and %d refused; "+
		"peak memory %d MB, longest silence of a datanode %s",
		load.connections, load.watches, load.requests, responded, refused, peak>>20, longest)
	if responded == 0 || refused == 0 {
		t.Errorf("%d requests were answered and %d refused, want some of both", responded, refused)
	}
	if peak > load.memory && factor == 1 && load.duration == 0 {
		t.Errorf("the member needed %d MB, want at most %d", peak>>20, load.memory>>20)
	}
	if now := nodes[1].Incarnation(); now != first {
		t.Errorf("datanode 1 was registered again: incarnation %d became %d", first, now)
	}
}

// knowsItsLimit checks that a member in a cgroup has found its memory limit.
func (m *member) knowsItsLimit(t *testing.T) {
	t.Helper()
	if m.group != "" && !strings.Contains(m.log(t), "memory limit found") {
		t.Fatalf("the member in %s has found no memory limit: %s", m.group, m.log(t))
	}
}

// cloneCgroup creates a cgroup beside another one, with the same memory limit, and returns its
// folder. It returns "" for "".
func cloneCgroup(t *testing.T, group string) string {
	t.Helper()
	if group == "" {
		return ""
	}
	other := filepath.Clean(group) + "-" + strconv.Itoa(os.Getpid())
	if err := os.Mkdir(other, 0o700); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := os.Remove(other); err != nil {
			t.Error(err)
		}
	})
	for _, name := range []string{"memory.limit_in_bytes", "memory.max"} { // of cgroup v1 and v2
		limit, err := os.ReadFile(filepath.Join(group, name))
		if errors.Is(err, os.ErrNotExist) {
			continue
		}
		if err = errors.Join(err, os.WriteFile(filepath.Join(other, name), limit, 0o600)); err != nil {
			t.Fatal(err)
		}
	}
	return other
}

func (o overload) connect(t *testing.T, addr string) []*grpc.ClientConn {
	t.Helper()
	conns := make([]*grpc.ClientConn, o.connections)
	for i := range conns {
		conn, err := grpc.NewClient(addr, grpc.WithTransportCredentials(insecure.NewCredentials()))
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = conn.Close() })
		conns[i] = conn
	}
	return conns
}

// watch opens watches that read only their first message.
func (o overload) watch(ctx context.Context, t *testing.T, conns []*grpc.ClientConn) {
	t.Helper()
	var opening sync.WaitGroup
	for i := range conns {
		opening.Go(func() {
			for n := i; n < o.watches; n += len(conns) {
				stream, err := metasrvpb.NewStoreClient(conns[i]).Watch(ctx, &metasrvpb.WatchRequest{Key: []byte("w"), RangeEnd: []byte("x")})
				if err == nil {
					_, err = stream.Recv()
				}
				if err != nil {
					t.Errorf("watch %d: %v", n, err)
					return
				}
			}
		})
	}
	opening.Wait()
}

// send sends the writes. Slow clients may not have overloaded the member by then. In that case send
// slows the disk down, and continues with empty values that no watch sees.
func (o overload) send(ctx context.Context, t *testing.T, conns []*grpc.ClientConn, disk *slowDisk) (responded, refused int64) {
	t.Helper()
	ctx, cancel := context.WithTimeout(ctx, o.duration+waitLimit)
	defer cancel()
	var ok, overloaded atomic.Int64
	began := time.Now()
	written := func() bool { return time.Since(began) > o.duration && ok.Load() >= o.writes }
	var senders sync.WaitGroup
	for i := range o.requests {
		senders.Go(func() {
			store := metasrvpb.NewStoreClient(conns[i%len(conns)])
			put := &metasrvpb.PutRequest{Key: fmt.Appendf(nil, "w%d", i%100), Value: make([]byte, o.values[i%len(o.values)])}
			for ctx.Err() == nil {
				if written() {
					if overloaded.Load() > 0 {
						return
					}
					disk.slow.Store(true)
					put = &metasrvpb.PutRequest{Key: []byte("x")}
				}
				_, err := store.Put(ctx, put)
				switch {
				case err == nil:
					ok.Add(1)
				case status.Code(err) == codes.ResourceExhausted:
					overloaded.Add(1)
				case ctx.Err() == nil:
					t.Errorf("put: %v", err)
					return
				}
			}
		})
	}
	senders.Wait()
	disk.slow.Store(false)
	return ok.Load(), overloaded.Load()
}

// longestSilence asks for the last heartbeats of the datanodes until the returned function is
// called. That function returns the longest time without a heartbeat.
func longestSilence(ctx context.Context, t *testing.T, cl *client.Client) (stop func() time.Duration) {
	ctx, cancel := context.WithCancel(ctx)
	var longest time.Duration
	var asking sync.WaitGroup
	asking.Go(func() {
		for ctx.Err() == nil {
			resp, err := cl.Cluster().ListNodes(ctx, &metasrvpb.ListNodesRequest{})
			if err != nil && ctx.Err() == nil {
				t.Errorf("list the datanodes: %v", err)
			}
			for _, n := range resp.GetNodes() {
				longest = max(longest, time.Duration(n.GetLastHeartbeatAgeMs())*time.Millisecond)
			}
			time.Sleep(20 * time.Millisecond)
		}
	})
	return func() time.Duration {
		cancel()
		asking.Wait()
		return longest
	}
}

// overloadFactor returns the factor for the size of a test, which is 1 unless somebody sets it.
func overloadFactor(t *testing.T) int {
	t.Helper()
	text := os.Getenv("OVERLOAD")
	if text == "" {
		return 1
	}
	factor, err := strconv.Atoi(text)
	if err != nil {
		t.Fatal(err)
	}
	return factor
}

// peakMemory returns the highest resident size of a process so far, in bytes.
func peakMemory(t *testing.T, pid int) int64 {
	t.Helper()
	peak := proc.MemoryOf(pid).Peak
	if peak == 0 {
		t.Skip("this system doesn't report the memory of the process")
	}
	return peak
}
