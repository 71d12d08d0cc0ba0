package zones

import (
	"context"
	"fmt"
	"net"
	"os/exec"
	"syscall"
	"time"

	"google.golang.org/grpc"

	"github.com/metasrv/metasrv/internal/devtools/hosts"
	"github.com/metasrv/metasrv/internal/localcluster"
)

var zoneNames = []string{"a", "b", "c"}

// Topology has the hosts of a cluster in three zones.
type Topology struct {
	// Operator is outside the zones, and reaches all hosts without delay.
	Operator *hosts.Host
	// Members and Datanodes are in the order of their ids, which take the zones in turn.
	Members, Datanodes hosts.Group
	// Clients has the client host of each zone.
	Clients map[string]*hosts.Host
}

// NewTopology adds the hosts to an empty network, with the given round trip between any two zones.
// The error is hosts.ErrRefused if the machine doesn't allow hosts.
func NewTopology(network *hosts.Network, members, datanodes int, roundTrip time.Duration) (Topology, error) {
	var err error
	add := func(name, zone string) (host *hosts.Host) {
		if err == nil {
			host, err = network.Add(name, zone)
		}
		return host
	}
	t := Topology{Operator: add("operator", ""), Clients: map[string]*hosts.Host{}}
	for i := range members {
		t.Members = append(t.Members, add(fmt.Sprint("m", i+1), zoneNames[i%len(zoneNames)]))
	}
	for i := range datanodes {
		t.Datanodes = append(t.Datanodes, add(fmt.Sprint("datanode-", i+1), zoneNames[i%len(zoneNames)]))
	}
	for _, zone := range zoneNames {
		t.Clients[zone] = add("client-"+zone, zone)
	}
	network.Delay(network.Zones("a"), network.Zones("b", "c"), roundTrip)
	network.Delay(network.Zones("b"), network.Zones("c"), roundTrip)
	return t, err
}

// MemberOn returns the id and the addresses of the member on a host.
func MemberOn(host *hosts.Host) localcluster.Member {
	return localcluster.Member{ID: host.Name, GRPC: host.Addr(3002), Raft: host.Addr(3003), HTTP: host.Addr(3004)}
}

// DatanodeCommand returns the command that runs examples/kv on a host. flags must name metasrv.
func DatanodeCommand(program string, host *hosts.Host, id int, dir string, flags ...string) *exec.Cmd {
	cmd := exec.Command(program, flags...)
	cmd.Args = append(cmd.Args, "-id", fmt.Sprint(id), "-addr", host.Addr(4001), "-dir", dir, "-labels", "zone="+host.Zone, "serve")
	return cmd
}

// DialFrom makes a gRPC client of this process connect from a host.
func DialFrom(host *hosts.Host) grpc.DialOption {
	return grpc.WithContextDialer(func(ctx context.Context, addr string) (net.Conn, error) { return host.Dial(ctx, "tcp", addr) })
}

// MemoryDir returns a folder in memory, or "" if the machine has no large one. On a disk that
// several processes share, a slow sync would cause delays that the network is not to blame for.
func MemoryDir() string {
	const dir, minFreeBytes = "/dev/shm", 2 << 30
	var stat syscall.Statfs_t
	if err := syscall.Statfs(dir, &stat); err != nil || stat.Bavail*uint64(stat.Bsize) < minFreeBytes {
		return ""
	}
	return dir
}
