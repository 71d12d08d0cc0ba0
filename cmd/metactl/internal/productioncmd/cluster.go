package productioncmd

import (
	"context"
	"fmt"
	"net"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/cmd/metactl/internal/ctl"
	"github.com/metasrv/metasrv/cmd/metactl/internal/usage"
	"github.com/metasrv/metasrv/internal/production"
	"github.com/metasrv/metasrv/internal/production/inspect"
	"github.com/metasrv/metasrv/internal/sleep"
	datanodepb "github.com/metasrv/metasrv/proto/metasrv/datanode/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// versionTimeout limits the wait for the cluster version.
const versionTimeout = 10 * time.Second

// cluster has the connections of one command.
type cluster struct {
	env     *ctl.Env
	api     metasrvpb.ClusterClient
	source  inspect.Source
	waivers []string

	mu sync.Mutex
	// members has the direct connections to members, by their addresses.
	members map[string]*grpc.ClientConn
}

// withCluster validates waivers, and calls f with a connection to the cluster.
func withCluster(ctx context.Context, env *ctl.Env, waivers []string, f func(context.Context, *cluster) error) error {
	if err := production.ValidateWaivers(waivers); err != nil {
		return usage.Errorf("--waive: %v", err)
	}
	return env.WithClient(ctx, func(ctx context.Context, conn *client.Client) error {
		caller, err := ctl.Call(ctx, env, metasrvpb.NewAuthClient(conn).WhoAmI, &metasrvpb.WhoAmIRequest{})
		role := caller.GetRole()
		if status.Code(err) == codes.Unimplemented { // the first release has no roles
			role = metasrvpb.Role_ROLE_ADMIN
		} else if err != nil {
			return err
		}
		c := &cluster{env: env, api: conn.Cluster(), waivers: waivers, members: map[string]*grpc.ClientConn{}}
		c.source = inspect.Source{Cluster: conn, Member: c.connsTo, Role: role, Timeout: env.Timeout, OffersBackups: c.offersBackups, ListsRegions: true}
		defer c.close()
		return f(ctx, c)
	})
}

func (c *cluster) close() {
	for _, conn := range c.members {
		_ = conn.Close() // it carries only reads
	}
}

func (c *cluster) check(ctx context.Context) (production.Report, error) {
	facts, err := c.source.Facts(ctx)
	if err != nil {
		return production.Report{}, err
	}
	return production.Check(facts, c.waivers), nil
}

// checkAtFinalVersion is like check, but waits briefly for a cluster version that is about to rise.
// A plan for the lower version would lack changes.
func (c *cluster) checkAtFinalVersion(ctx context.Context) (production.Report, error) {
	for deadline := time.Now().Add(versionTimeout); ; {
		facts, err := c.source.Facts(ctx)
		if err != nil {
			return production.Report{}, err
		}
		if !facts.ExpectsHigherVersion() || time.Now().After(deadline) {
			return production.Check(facts, c.waivers), nil
		}
		if !sleep.For(ctx, pollInterval) {
			return production.Report{}, ctx.Err()
		}
	}
}

// connsTo returns connections to the address of m, and then to the endpoints, which may be
// forwarded ports.
func (c *cluster) connsTo(m *metasrvpb.Member) (conns []grpc.ClientConnInterface) {
	c.mu.Lock()
	defer c.mu.Unlock()
	addrs := slices.DeleteFunc(slices.Clone(c.env.Endpoints), func(addr string) bool { return addr == m.GetGrpcAddr() })
	if isAddress(m.GetGrpcAddr()) {
		addrs = slices.Insert(addrs, 0, m.GetGrpcAddr())
	}
	for _, addr := range addrs {
		if c.members[addr] == nil {
			conn, err := c.env.Connect(addr)
			if err != nil {
				continue
			}
			c.members[addr] = conn
		}
		conns = append(conns, c.members[addr])
	}
	return conns
}

func isAddress(addr string) bool {
	_, _, err := net.SplitHostPort(addr)
	return err == nil
}

// offersBackups asks a datanode for the export of no region. A datanode with the service refuses
// the route or the caller, and any other one doesn't know the method.
func (c *cluster) offersBackups(ctx context.Context, node *metasrvpb.Peer) (bool, error) {
	if !isAddress(node.GetAddr()) {
		return false, fmt.Errorf("datanode %d has no gRPC address", node.GetId())
	}
	options, err := c.env.DatanodeOptions(true) // the call carries no secret
	if err != nil {
		return false, err
	}
	conn, err := grpc.NewClient("passthrough:///"+node.GetAddr(), append(options, grpc.WithNoProxy())...)
	if err != nil {
		return false, err
	}
	defer conn.Close()
	stream, err := datanodepb.NewBackupClient(conn).Export(ctx, &datanodepb.ExportRequest{Route: &datanodepb.Route{}})
	if err == nil {
		_, err = stream.Recv()
	}
	switch code := status.Code(err); {
	case code == codes.Unimplemented:
		return false, nil
	case !slices.Contains([]codes.Code{codes.Unavailable, codes.DeadlineExceeded, codes.Canceled}, code):
		return true, nil
	}
	return false, fmt.Errorf("datanode %d: %s", node.GetId(), status.Convert(err).Message())
}
