package main

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"github.com/metasrv/metasrv/internal/loadgen"
)

// etcdDriver is the storeDriver for etcd.
type etcdDriver struct{ bin string }

func (etcdDriver) name() string { return "etcd" }

func (e etcdDriver) memberCommand(c *cluster, i int) (string, []string) {
	var initialMembers []string
	for j := range clusterSize {
		initialMembers = append(initialMembers, c.memberID(j)+"=http://"+c.peer[j])
	}
	return e.bin, []string{
		"--name", c.memberID(i), "--data-dir", c.dataDir(i),
		"--listen-client-urls", "http://" + c.client[i], "--advertise-client-urls", "http://" + c.client[i],
		"--listen-peer-urls", "http://" + c.peer[i], "--initial-advertise-peer-urls", "http://" + c.peer[i],
		"--initial-cluster", strings.Join(initialMembers, ","), "--initial-cluster-state", "new",
	}
}

func etcdClient(endpoints []string) (*clientv3.Client, error) {
	return clientv3.New(clientv3.Config{Endpoints: endpoints, DialTimeout: 2 * time.Second, Logger: zap.NewNop()})
}

func (etcdDriver) leaderIndex(ctx context.Context, c *cluster) (int, error) {
	for i, addr := range c.client {
		cl, err := etcdClient([]string{addr})
		if err != nil {
			continue
		}
		asking, cancel := context.WithTimeout(ctx, 500*time.Millisecond)
		status, err := cl.Status(asking, addr)
		cancel()
		_ = cl.Close()
		if err == nil && status.Leader != 0 && status.Leader == status.Header.MemberId {
			return i, nil
		}
	}
	return 0, errNoLeader
}

// runWorkload runs this program's load generator against the etcd leader. The generator shares its
// request loop with metactl bench.
func (e etcdDriver) runWorkload(ctx context.Context, c *cluster, l workload) (*loadgen.Report, error) {
	i, err := c.awaitLeader(ctx)
	if err != nil {
		return nil, err
	}
	return runLoadProcess(ctx, "etcd", c.client[i], l)
}

func runLoadProcess(ctx context.Context, target, addr string, l workload) (*loadgen.Report, error) {
	self, err := os.Executable()
	if err != nil {
		return nil, err
	}
	return runLoadCommand(exec.CommandContext(ctx, self, loadGeneratorCommand, "-target", target, "-op", l.op, "-addr", addr,
		"-clients", fmt.Sprint(l.clients), "-keys", fmt.Sprint(l.keys), "-value-size", fmt.Sprint(l.valueSize),
		"-warmup", l.warmup.String(), "-duration", l.duration.String(), "-count", fmt.Sprint(l.count),
		"-rate", fmt.Sprint(l.rate), fmt.Sprintf("-sequential=%v", l.sequential)))
}

func (etcdDriver) newKeyWriter(c *cluster) (func(context.Context) error, func(), error) {
	cl, err := etcdClient(c.client)
	if err != nil {
		return nil, nil, err
	}
	put := func(ctx context.Context) error {
		_, err := cl.Put(ctx, "bench/failover", "value")
		return err
	}
	return put, func() { _ = cl.Close() }, nil
}
