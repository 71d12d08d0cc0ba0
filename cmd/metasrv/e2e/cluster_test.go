package e2e

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/client/clienttest"
	"github.com/metasrv/metasrv/internal/devtools/testwait"
	"github.com/metasrv/metasrv/internal/localcluster"
	"github.com/metasrv/metasrv/internal/ports"
	"github.com/metasrv/metasrv/internal/proc"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// waitLimit is the longest wait for a condition.
const waitLimit = 60 * time.Second

// stableLeaderFlag is a flag for tests that need the same metasrv leader throughout. With the usual
// timeout, a busy machine may cause an election at any time.
const stableLeaderFlag = "--election-timeout=10s"

// member is one metasrv process.
type member struct {
	localcluster.Member
	conn *grpc.ClientConn
	// disk can be made slow. It is nil if that isn't possible.
	disk *slowDisk
	// args are added to the command line of this member.
	args []string
	// config is a file that replaces the whole command line, or "".
	config string
	// group is the folder of a cgroup in which the process starts, or "".
	group string
}

// cluster has three members. Each is a process with its own data folder.
type cluster struct {
	t       *testing.T
	members []*member
	args    []string
}

// newCluster starts three members, and waits for a metasrv leader. args are added to each command
// line.
func newCluster(t *testing.T, args ...string) *cluster {
	t.Helper()
	return newClusterIn(t, t.TempDir(), args...)
}

// newClusterIn is like newCluster, with the members' folders in dir.
func newClusterIn(t *testing.T, dir string, args ...string) *cluster {
	t.Helper()
	c := prepareCluster(t, dir, args...)
	c.startAll()
	return c
}

// prepareCluster chooses the ports and folders of three members.
func prepareCluster(t *testing.T, dir string, args ...string) *cluster {
	t.Helper()
	c := &cluster{t: t, args: args}
	for _, id := range []string{"m1", "m2", "m3"} {
		c.add(dir, id)
	}
	return c
}

// startAll starts the members and waits for a metasrv leader.
func (c *cluster) startAll() {
	c.t.Helper()
	for _, m := range c.members {
		c.start(m)
		c.connect(m)
	}
	c.t.Cleanup(c.end)
	c.leader()
	for _, m := range c.members { // a connection that was refused at first is tried again after a pause
		eventually(c.t, m.ID+" answers", func() bool {
			_, err := metasrvpb.NewClusterClient(m.conn).Status(c.t.Context(), &metasrvpb.StatusRequest{})
			return err == nil
		})
	}
}

// add chooses the ports of a further member, whose folder is in dir.
func (c *cluster) add(dir, id string) *member {
	c.t.Helper()
	reserved, err := localcluster.NewMember(dir, id)
	if err != nil {
		c.t.Fatal(err)
	}
	m := &member{Member: reserved}
	c.members = append(c.members, m)
	return m
}

// connect sets the connection to m, which is plaintext unless options have credentials.
func (c *cluster) connect(m *member, options ...grpc.DialOption) {
	c.t.Helper()
	plaintext := grpc.WithTransportCredentials(insecure.NewCredentials())
	conn, err := grpc.NewClient(m.GRPC, append([]grpc.DialOption{plaintext}, options...)...)
	if err != nil {
		c.t.Fatal(err)
	}
	m.conn = conn
}

// join starts a member that waits until it is added to the cluster.
func (c *cluster) join(id string) *member {
	c.t.Helper()
	m := c.newcomer(id)
	c.start(m)
	c.connect(m)
	return m
}

// newcomer chooses the ports and the folder of a member that joins when it is started.
func (c *cluster) newcomer(id string) *member {
	c.t.Helper()
	m := c.add(filepath.Dir(c.members[0].Dir), id)
	m.Joins = true
	return m
}

func (m *member) log(t *testing.T) string {
	t.Helper()
	content, err := os.ReadFile(m.Dir + ".log")
	if err != nil {
		t.Fatal(err)
	}
	return string(content)
}

func (c *cluster) start(m *member) {
	c.t.Helper()
	var initialMembers []string
	for _, f := range c.members {
		if !f.Joins {
			initialMembers = append(initialMembers, f.Peer())
		}
	}
	cmd := m.Command(binary, initialMembers, slices.Concat(c.args, m.args)...)
	if m.config != "" {
		cmd = exec.Command(binary, "server", "--config", m.config)
	}
	if m.group != "" { // the member reads its memory limit at its start
		cmd = exec.Command("sh", append([]string{"-c", `echo $$ > "$0/cgroup.procs" && exec "$@"`, m.group}, cmd.Args...)...)
	}
	var cfg proc.Config
	if m.disk != nil {
		cfg.Start = func() error { return m.disk.start(c.t, cmd) }
	}
	if err := m.Start(cmd, cfg); err != nil {
		c.t.Fatal(err)
	}
}

// kill ends a member with kill -9.
func (c *cluster) kill(m *member) { m.Kill() }

func (c *cluster) end() {
	for _, m := range c.members {
		if m.Process == nil { // the test has failed before it started the member
			continue
		}
		c.kill(m)
		_ = m.conn.Close()
		if c.t.Failed() {
			log, _ := os.ReadFile(m.Dir + ".log")
			c.t.Logf("log of %s:\n%s", m.ID, lastLines(string(log), 40))
		}
	}
}

func lastLines(s string, n int) string {
	lines := strings.Split(strings.TrimSpace(s), "\n")
	return strings.Join(lines[max(0, len(lines)-n):], "\n")
}

// leader waits for a metasrv leader, and returns it.
func (c *cluster) leader() *member {
	c.t.Helper()
	i, err := localcluster.AwaitLeader(context.Background(), c.members, waitLimit, func(ctx context.Context, m *member) bool {
		s, err := metasrvpb.NewClusterClient(m.conn).Status(ctx, &metasrvpb.StatusRequest{})
		return err == nil && s.LeaderReady
	})
	if err != nil {
		c.t.Fatal(err)
	}
	return c.members[i]
}

// follower returns a member that isn't the metasrv leader.
func (c *cluster) follower() *member {
	c.t.Helper()
	leader := c.leader()
	for _, m := range c.members {
		if m != leader {
			return m
		}
	}
	return nil
}

// endpoints returns the gRPC addresses of all members.
func (c *cluster) endpoints() (addrs []string) {
	for _, m := range c.members {
		addrs = append(addrs, m.GRPC)
	}
	return addrs
}

// command returns a command of metactl that knows all members, and waits up to waitLimit for a
// response.
func (c *cluster) command(args ...string) *exec.Cmd {
	return exec.Command(metactl, append([]string{"--endpoints", strings.Join(c.endpoints(), ","), "--timeout", waitLimit.String()}, args...)...)
}

// client returns a client that knows all members.
func (c *cluster) client() *client.Client {
	c.t.Helper()
	cl, err := client.New(client.Config{Endpoints: c.endpoints(), CallTimeout: waitLimit})
	if err != nil {
		c.t.Fatal(err)
	}
	c.t.Cleanup(func() { _ = cl.Close() })
	return cl
}

// datanodes starts datanodes 1 to n, and waits until they are live.
func (c *cluster) datanodes(cl *client.Client, n int) map[uint64]*clienttest.Datanode {
	c.t.Helper()
	nodes := map[uint64]*clienttest.Datanode{}
	for id := uint64(1); id <= uint64(n); id++ {
		nodes[id] = clienttest.StartDatanode(c.t, cl, id)
	}
	eventually(c.t, "the datanodes are live", func() bool {
		resp, err := cl.Cluster().ListNodes(c.t.Context(), &metasrvpb.ListNodesRequest{})
		if err != nil {
			return false
		}
		live := 0
		for _, node := range resp.Nodes {
			if node.State == metasrvpb.NodeState_NODE_STATE_LIVE {
				live++
			}
		}
		return live == n
	})
	return nodes
}

var eventually = testwait.Poller{Timeout: waitLimit, Interval: 20 * time.Millisecond, MaxInterval: 500 * time.Millisecond}.Until

// freeAddrs returns free addresses on loopback.
func freeAddrs(t *testing.T, n int) []string {
	t.Helper()
	addrs, err := ports.ReserveAddrs(n)
	if err != nil {
		t.Fatal(err)
	}
	return addrs
}
