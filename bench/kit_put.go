package main

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"time"

	"github.com/metasrv/metasrv/internal/devtools/kitcluster"
	"github.com/metasrv/metasrv/internal/loadgen"
	"github.com/metasrv/metasrv/internal/proc"
)

// kitTimeout limits each wait for datanodes, such as for the rebuild of a large region.
const kitTimeout = 10 * time.Minute

// putStore is a store whose puts are measured through its own client library.
type putStore struct {
	name string
	// withCluster starts a new cluster, calls use, and removes the cluster.
	withCluster func(ctx context.Context, use func(putCluster) error) error
}

type putCluster struct {
	// pids has the three processes that store the data.
	pids []int
	// connect creates a client object, which has one connection to each server that it calls.
	connect func() (putFunc, io.Closer, error)
}

type putFunc func(ctx context.Context, key string, value []byte) error

// withKit starts a new cluster of the given datanode, calls use, and removes the cluster.
func (c *kitComparison) withKit(ctx context.Context, program string, regions uint32, use func(*kitcluster.Cluster) error) error {
	dir, err := os.MkdirTemp(c.dir, "kit-")
	if err != nil {
		return err
	}
	defer func() { _ = os.RemoveAll(dir) }()
	cl, err := kitcluster.Start(ctx, kitcluster.Config{Metasrv: c.metasrv, Datanode: program, Dir: dir, Regions: regions, Timeout: kitTimeout})
	if err != nil {
		return err
	}
	defer cl.Close()
	return use(cl)
}

func (c *kitComparison) kitStore(program string, regions uint32) putStore {
	return putStore{fmt.Sprintf("%s-%d", filepath.Base(program), regions), func(ctx context.Context, use func(putCluster) error) error {
		return c.withKit(ctx, program, regions, func(cl *kitcluster.Cluster) error {
			connect := func() (putFunc, io.Closer, error) {
				db, err := cl.NewClient()
				return func(ctx context.Context, key string, value []byte) error {
					_, err := db.Write(ctx, kitcluster.Table, key, value)
					return err
				}, db, err
			}
			return errors.Join(use(putCluster{datanodePIDs(cl), connect}), cl.CheckRunning())
		})
	}}
}

func datanodePIDs(cl *kitcluster.Cluster) (pids []int) {
	for _, p := range cl.Nodes {
		pids = append(pids, p.PID())
	}
	return pids
}

// etcdStore returns etcd. With the endpoints "all", a client object has three connections, like a
// client of the kit. With "leader", it has one, and no follower has to forward puts.
func (c *kitComparison) etcdStore(endpoints string) putStore {
	return putStore{"etcd-" + endpoints, func(ctx context.Context, use func(putCluster) error) error {
		cl, err := newCluster(ctx, etcdDriver{bin: c.etcd}, c.dir, 0)
		if err != nil {
			return err
		}
		defer cl.close()
		addrs := cl.client
		if endpoints == "leader" {
			leader, err := cl.awaitLeader(ctx)
			if err != nil {
				return err
			}
			addrs = addrs[leader : leader+1]
		}
		connect := func() (putFunc, io.Closer, error) {
			db, err := etcdClient(addrs)
			return func(ctx context.Context, key string, value []byte) error {
				_, err := db.Put(ctx, key, string(value))
				return err
			}, db, err
		}
		return use(putCluster{cl.pids(), connect})
	}}
}

// measureInTurn measures each store once in each round. Only one cluster runs at a time, so that
// its compactions and heartbeats don't slow another store down.
func (c *kitComparison) measureInTurn(ctx context.Context, clients int, stores ...putStore) (all []*putStats, err error) {
	for _, store := range stores {
		all = append(all, &putStats{name: store.name})
	}
	for range c.rounds {
		for i, store := range stores {
			if err := store.withCluster(ctx, func(cl putCluster) error { return c.measurePuts(ctx, cl, clients, all[i]) }); err != nil {
				return nil, fmt.Errorf("%s: %w", store.name, err)
			}
		}
	}
	return all, nil
}

// measurePuts adds one round to stats.
func (c *kitComparison) measurePuts(ctx context.Context, cl putCluster, clients int, stats *putStats) error {
	var puts []putFunc
	for range loadgen.DefaultConns(clients) {
		put, db, err := cl.connect()
		if err != nil {
			return err
		}
		defer db.Close()
		puts = append(puts, put)
	}
	if c.warmup > 0 {
		if _, err := c.putRandomKeys(ctx, puts, clients, c.warmup); err != nil {
			return err
		}
	}
	before := writtenBytes(cl.pids)
	report, cpu, err := measureCPU(ctx, cl.pids, func() (*loadgen.Report, error) { return c.putRandomKeys(ctx, puts, clients, c.duration) })
	if err != nil {
		return err
	}
	stats.add(report, cpu)
	stats.diskKB = append(stats.diskKB, ratio(float64(writtenBytes(cl.pids)-before)/1000, float64(report.Operations)))
	return nil
}

func (c *kitComparison) putRandomKeys(ctx context.Context, puts []putFunc, clients int, duration time.Duration) (*loadgen.Report, error) {
	keys := loadgen.NewKeyGenerator("bench/", c.keys)
	result, err := loadgen.Run(ctx, loadgen.Config{Clients: clients, Duration: duration, ErrorLabel: error.Error}, func(client int) loadgen.Op {
		return func(ctx context.Context, _ uint64) error {
			return puts[client%len(puts)](ctx, string(keys.Append(nil, rand.N(c.keys))), incompressible(rand.Uint64(), c.valueSize))
		}
	})
	if err != nil {
		return nil, err
	}
	return result.Report("put", nil, "", 1), ctx.Err()
}

// incompressible returns a random value that depends only on its arguments.
func incompressible(seed uint64, size int) []byte {
	random := rand.NewPCG(seed, seed)
	value := make([]byte, 1, size+8) // a first byte of 0xff would be a compare-and-set
	for len(value) < size {
		value = binary.LittleEndian.AppendUint64(value, random.Uint64())
	}
	return value[:size]
}

func writtenBytes(pids []int) (sum int64) {
	for _, pid := range pids {
		sum += proc.WrittenBytes(pid)
	}
	return sum
}
