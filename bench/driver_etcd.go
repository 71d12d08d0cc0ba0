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
	"google.golang.org/grpc"

	"github.com/metasrv/metasrv/internal/loadgen"
	"github.com/metasrv/metasrv/internal/localcluster"
)

// etcdDriver is the storeDriver for etcd.
type etcdDriver struct{ bin string }

func (etcdDriver) name() string { return "etcd" }

func (e etcdDriver) memberCommand(c *cluster, m *localcluster.Member) *exec.Cmd {
	peerURLs := strings.ReplaceAll(strings.Join(c.peers, ","), "=", "=http://")
	return exec.Command(e.bin, "--name", m.ID, "--data-dir", m.Dir,
		"--listen-client-urls", "http://"+m.GRPC, "--advertise-client-urls", "http://"+m.GRPC,
		"--listen-peer-urls", "http://"+m.Raft, "--initial-advertise-peer-urls", "http://"+m.Raft,
		"--initial-cluster", peerURLs, "--initial-cluster-state", "new")
}

func etcdClient(endpoints []string, options ...grpc.DialOption) (*clientv3.Client, error) {
	return clientv3.New(clientv3.Config{Endpoints: endpoints, DialTimeout: 2 * time.Second, Logger: zap.NewNop(), DialOptions: options})
}

func (etcdDriver) leads(ctx context.Context, m *localcluster.Member) bool {
	cl, err := etcdClient([]string{m.GRPC}, m.DialOptions...)
	if err != nil {
		return false
	}
	defer func() { _ = cl.Close() }()
	ctx, cancel := context.WithTimeout(ctx, 500*time.Millisecond)
	defer cancel()
	status, err := cl.Status(ctx, m.GRPC)
	return err == nil && status.Leader != 0 && status.Leader == status.Header.MemberId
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
		"-rate", fmt.Sprint(l.rate), fmt.Sprintf("-sequential=%v", l.sequential)), nil)
}

func (etcdDriver) connect(endpoints []string, options ...grpc.DialOption) (*storeClient, error) {
	cl, err := etcdClient(endpoints, options...)
	if err != nil {
		return nil, err
	}
	put := func(ctx context.Context, key string) error { return errorOf(cl.Put(ctx, key, string(smallValue))) }
	get := func(ctx context.Context, key string) error { return errorOf(cl.Get(ctx, key)) }
	return &storeClient{Closer: cl, put: put, get: get, write: put}, nil
}
