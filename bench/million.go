package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/metasrv/metasrv/internal/loadgen"
	"github.com/metasrv/metasrv/internal/proc"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// regionsPerTable is the number of regions in the tables that metactl bench creates by default.
const regionsPerTable = 10

// measureMillionRegions measures a cluster with a million regions. It measures how fast regions are
// created, how much memory the members use, and how soon a restarted member responds. It also
// measures how much longer writes take while a new member receives the state.
func (c *comparison) measureMillionRegions(ctx context.Context) error {
	clusters, end, err := c.startClusters(ctx, c.metasrvDriver())
	if err != nil {
		return err
	}
	defer end()
	cl := clusters[0]
	before := cl.memoryByMember()
	r, cpu, err := measureCPU(ctx, cl.pids(), func() (*loadgen.Report, error) { return runCreateTableLoad(ctx, cl, c.tables) })
	if err != nil {
		return err
	}
	created := &benchStats{}
	created.add(r, cpu)
	regions := r.Operations * regionsPerTable
	c.printf("%s", resultLine(fmt.Sprintf("create-table clients=256 tables=%d regions=%d", c.tables, regions), created))
	if regions == 0 {
		return errors.New("no region was created")
	}
	c.printMemory("right after", cl, before, regions)
	if err := c.awaitIdle(ctx); err != nil {
		return err
	}
	c.printMemory("once quiet", cl, before, regions)
	if err := c.measureRestarts(ctx, cl, before, regions); err != nil {
		return err
	}
	if err := c.awaitIdle(ctx); err != nil { // the work after an election would raise the baseline
		return err
	}
	return c.measureJoin(ctx, cl)
}

// printMemory prints each member's memory use, and the growth per region since the before
// measurement.
func (c *comparison) printMemory(when string, cl *cluster, before []proc.Memory, regions uint64) {
	perRegion := func(b, a int64) float64 { return float64(a-min(a, b)) / float64(regions) }
	for i, now := range cl.memoryByMember()[:clusterSize] {
		c.printf("memory %s member=%d rss=%dMB anon=%dMB bytes_per_region: rss=%.0f anon=%.0f", when, i+1, now.Resident>>20, now.Anonymous>>20,
			perRegion(before[i].Resident, now.Resident), perRegion(before[i].Anonymous, now.Anonymous))
	}
}

// awaitIdle sleeps long enough for the members to write a checkpoint and release unused memory
// after a burst of writes.
func (c *comparison) awaitIdle(ctx context.Context) error {
	if !c.quick {
		loadgen.Sleep(ctx, 20*time.Second)
	}
	return ctx.Err()
}

func (c *cluster) memoryByMember() []proc.Memory {
	var all []proc.Memory
	for _, p := range c.members {
		all = append(all, proc.MemoryOf(p.PID()))
	}
	return all
}

// measureRestarts kills a follower, and then all members. It measures how soon a linearizable read
// is served.
func (c *comparison) measureRestarts(ctx context.Context, cl *cluster, before []proc.Memory, regions uint64) error {
	leader, err := cl.awaitLeader(ctx)
	if err != nil {
		return err
	}
	follower := (leader + 1) % clusterSize
	cl.members[follower].Kill()
	began := time.Now()
	if err := cl.startMember(cl.members[follower]); err != nil {
		return err
	}
	if err := awaitFirstRead(ctx, cl.client[follower]); err != nil {
		return err
	}
	c.printf("restart of one member: first linearizable read on it after %s", time.Since(began).Round(time.Millisecond))
	loadgen.Sleep(ctx, memberCatchUpTime)
	now := cl.memoryByMember()[follower]
	c.printf("memory after restart rss=%dMB anon=%dMB bytes_per_region: rss=%.0f anon=%.0f", now.Resident>>20, now.Anonymous>>20,
		float64(now.Resident-before[follower].Resident)/float64(regions), float64(now.Anonymous-before[follower].Anonymous)/float64(regions))
	cl.killAll()
	began = time.Now()
	if err := cl.startAll(); err != nil {
		return err
	}
	if err := awaitFirstRead(ctx, cl.client[follower]); err != nil {
		return err
	}
	c.printf("restart of all members: first linearizable read after %s", time.Since(began).Round(time.Millisecond))
	return nil
}

// awaitFirstRead sends linearizable reads to a member until one is served.
func awaitFirstRead(ctx context.Context, addr string) error {
	return pollRead(ctx, addr, 5*time.Millisecond, leaderWaitTimeout)
}

// pollRead is like awaitFirstRead, with the given pause between attempts and the given timeout.
func pollRead(ctx context.Context, addr string, interval, timeout time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	for {
		err := readOnce(ctx, addr)
		if err == nil {
			return nil
		}
		if !loadgen.Sleep(ctx, interval) {
			return fmt.Errorf("%s serves no linearizable read: %w", addr, err)
		}
	}
}

func readOnce(ctx context.Context, addr string) error {
	conn, err := grpc.NewClient(addr, grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithNoProxy())
	if err != nil {
		return err
	}
	defer conn.Close()
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	_, err = metasrvpb.NewStoreClient(conn).Range(ctx, &metasrvpb.RangeRequest{
		Header: &metasrvpb.RequestHeader{ReadLevel: metasrvpb.ReadLevel_READ_LEVEL_LINEARIZABLE}, Key: []byte("bench/first"),
	})
	return err
}
