// Package localcluster starts the members of a cluster as local processes, and finds their leader.
// Tests, benchmarks and demonstrations use it, also with the programs of earlier releases.
package localcluster

import (
	"cmp"
	"context"
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"google.golang.org/grpc"

	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/internal/ports"
	"github.com/metasrv/metasrv/internal/proc"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

const pollInterval = 10 * time.Millisecond

// Member is one member of a local cluster. Its fields may be changed before each start.
type Member struct {
	// Process is the latest process. It is nil before the first start.
	*proc.Process
	// ID is the member id, and Dir is the data folder.
	ID, Dir string
	// GRPC, Raft and HTTP are the addresses that the member listens on.
	GRPC, Raft, HTTP string
	// DialGRPC and DialRaft, if set, are the advertised addresses, for example of a proxy.
	DialGRPC, DialRaft string
	// Joins says that the member is not an initial member, and waits to be added.
	Joins bool
	// TLS has the files with which a client connects to the member. It is zero without TLS.
	TLS client.TLSFiles
	// DialOptions are the options with which a client connects to the member, or nil.
	DialOptions []grpc.DialOption
}

// NewMember reserves loopback addresses for a member whose data folder is dir/id.
func NewMember(dir, id string) (Member, error) {
	addrs, err := ports.ReserveAddrs(3)
	if err != nil {
		return Member{}, err
	}
	return Member{ID: id, Dir: filepath.Join(dir, id), GRPC: addrs[0], Raft: addrs[1], HTTP: addrs[2]}, nil
}

// Peer returns the entry of the member in --initial-cluster.
func (m *Member) Peer() string { return m.ID + "=" + cmp.Or(m.DialRaft, m.Raft) }

// Command returns the command that runs the member. peers has the Peer of each initial member.
// The flags come last, so they take precedence.
func (m *Member) Command(program string, peers []string, flags ...string) *exec.Cmd {
	// Every release accepts --node-id, the alias of --member-id.
	args := []string{"server", "--node-id", m.ID, "--data-dir", m.Dir, "--grpc-addr", m.GRPC, "--raft-addr", m.Raft, "--http-addr", m.HTTP}
	if m.DialGRPC != "" {
		args = append(args, "--advertise-grpc-addr", m.DialGRPC)
	}
	if m.DialRaft != "" {
		args = append(args, "--advertise-raft-addr", m.DialRaft)
	}
	if m.Joins {
		args = append(args, "--initial-cluster-state", "existing")
	} else {
		args = append(args, "--initial-cluster", strings.Join(peers, ","), "--initial-cluster-state", "new")
	}
	return exec.Command(program, append(args, flags...)...)
}

// Start starts or restarts the member with cmd. The log is beside the data folder, and has the name
// of that folder unless cfg.Name is set.
func (m *Member) Start(cmd *exec.Cmd, cfg proc.Config) error {
	cfg.Dir, cfg.Name = filepath.Dir(m.Dir), cmp.Or(cfg.Name, filepath.Base(m.Dir))
	process, err := proc.Start(cmd, cfg)
	if err == nil {
		m.Process = process
	}
	return err
}

// Status asks the member for its status, on a new connection.
func (m *Member) Status(ctx context.Context) (*metasrvpb.StatusResponse, error) {
	c, err := client.New(client.Config{Endpoints: []string{m.GRPC}, TLS: m.TLS, DialOptions: m.DialOptions})
	if err != nil {
		return nil, err
	}
	defer c.Close()
	return c.ClusterOf(m.GRPC).Status(ctx, &metasrvpb.StatusRequest{})
}

// Leads reports whether the member is the metasrv leader, and is ready.
func (m *Member) Leads(ctx context.Context) bool {
	status, err := m.Status(ctx)
	return err == nil && status.GetLeaderReady()
}

// AwaitLeader waits until leads is true for a member, and returns the index of that member. It asks
// all members at once, because a paused member never responds.
func AwaitLeader[M any](ctx context.Context, members []M, timeout time.Duration, leads func(context.Context, M) bool) (int, error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	var asking sync.WaitGroup
	defer asking.Wait()
	defer cancel()
	leader := make(chan int, len(members))
	for i, m := range members {
		asking.Go(func() {
			for ctx.Err() == nil {
				if leads(ctx, m) {
					leader <- i
					return
				}
				time.Sleep(pollInterval)
			}
		})
	}
	select {
	case i := <-leader:
		return i, nil
	case <-ctx.Done():
		return 0, fmt.Errorf("no leader within %s: %w", timeout, ctx.Err())
	}
}
