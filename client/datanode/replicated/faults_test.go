package replicated

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/metasrv/metasrv/client/datanode"
	"github.com/metasrv/metasrv/client/frontend"
	"github.com/metasrv/metasrv/internal/devtools/testwait"
	datanodepb "github.com/metasrv/metasrv/proto/metasrv/datanode/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// rolesOfFirstRegion returns the nodes of the leader and the followers of the table "t".
func (c *cluster) rolesOfFirstRegion() (leader *node, followers []*node) {
	route, err := c.frontend.Routes().Fresh(c.t.Context(), frontend.TableName("t"))
	c.must(err)
	for _, f := range route.Regions[0].Followers {
		followers = append(followers, c.nodes[f.NodeID-1])
	}
	return c.nodes[route.Regions[0].Leader.NodeID-1], followers
}

// awaitProblem waits until the health status has a problem of a kind that contains text.
func (c *cluster) awaitProblem(kind, text string) {
	c.t.Helper()
	testwait.Poller{Timeout: 30 * time.Second, Interval: time.Second}.Until(c.t, kind+": "+text, func() bool {
		resp, err := c.Metasrv().Cluster().GetHealth(c.t.Context(), &metasrvpb.GetHealthRequest{})
		c.must(err)
		return slices.ContainsFunc(resp.GetDetails(), func(p *metasrvpb.Problem) bool { return p.GetKind() == kind && strings.Contains(p.GetText(), text) })
	})
}

func TestCutOffLeaderAcknowledgesNothingAlone(t *testing.T) {
	simulate(t, 1, func(t *testing.T, c *cluster) {
		c.count(1, nil)
		leader, followers := c.rolesOfFirstRegion()
		for _, f := range followers {
			c.net.Refuse(leader.ip, f.ip)
		}
		ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
		defer cancel()
		if _, err := c.Write(ctx, "t", "other", nil); err == nil {
			t.Error("a write was acknowledged with one copy of three")
		}
		c.kill(leader)
		if got := c.count(1, nil); got != "2" {
			t.Errorf("the count is %s, want 2", got)
		}
	})
}

func TestNoWriteIsAcknowledgedIntoDeletedFiles(t *testing.T) {
	for _, pattern := range []string{"", "*", "region-*", "region-*/" + snapshotFile, "log", "log/*.wal"} {
		t.Run("delete "+pattern, func(t *testing.T) {
			simulate(t, 1, func(t *testing.T, c *cluster) {
				c.count(1, nil)
				leader, _ := c.rolesOfFirstRegion()
				paths, err := filepath.Glob(filepath.Join(leader.dir, pattern))
				c.must(err)
				for _, path := range paths {
					c.must(os.RemoveAll(path))
				}
				began := time.Now()
				got, err := c.Write(t.Context(), "t", "k", nil)
				if now, _ := c.rolesOfFirstRegion(); now == leader || string(got) != "2" || time.Since(began) > 15*time.Second {
					t.Errorf("node %d has lost files, and node %d responds %q (%v) after %s", leader.id, now.id, got, err, time.Since(began))
				}
				c.awaitProblem("storage_fails", fmt.Sprintf("node %d fails", leader.id))
				if strings.HasPrefix(pattern, "region") { // it is rebuilt in new files
					soon := &metasrvpb.ConfigureRequest_RepairAfterMs{RepairAfterMs: 20_000}
					_, err := c.Metasrv().Cluster().Configure(t.Context(), &metasrvpb.ConfigureRequest{Change: soon})
					c.must(err)
					c.awaitInSync()
				}
				c.must(c.CreateTable(t.Context(), frontend.KeyValueTable("new", 3, 2)))
			})
		})
	}
}

// crashing is a state machine whose node crashes at a query for the key "poison".
type crashing struct {
	counters
	crash func()
}

func (m crashing) Query(key string, query []byte) ([]byte, error) {
	if key == "poison" {
		m.crash()
	}
	return m.counters.Query(key, query)
}

func TestRegionOfARequestThatCrashesItsLeadersIsNamed(t *testing.T) {
	simulate(t, 1, func(t *testing.T, c *cluster) {
		for _, n := range c.nodes {
			n.stop()
			c.run = runnerOf(func(datanode.ReplicaInfo) crashing { return crashing{counters{}, func() { c.net.Crash(n.host) }} })
			c.start(n)
			time.Sleep(time.Second)
			c.awaitInSync()
		}
		for range 2 { // each request reaches only one leader
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			if _, err := c.Read(ctx, "t", "poison", nil); err == nil {
				t.Error("the query has succeeded")
			}
			cancel()
			time.Sleep(10 * time.Second)
		}
		c.awaitProblem("crashing_request", "region 1024/0")
	})
}

func TestFrontendThatIsCutOffMovesNothing(t *testing.T) {
	simulate(t, 1, func(t *testing.T, c *cluster) {
		leader, _ := c.rolesOfFirstRegion()
		c.net.Hold(frontendHost, leader.ip)
		if _, err := c.Write(t.Context(), "t", "k", nil); err == nil {
			t.Error("the leader has moved")
		}
		c.awaitProblem("failing_requests", fmt.Sprintf("region 1024/0 on node %d", leader.id))
	})
}

// createThrough creates a table with a client whose calls pass intercept.
func (c *cluster) createThrough(intercept grpc.UnaryClientInterceptor) error {
	cfg := c.clientConfig(c.net.Host(frontendHost))
	cfg.DialOptions = append(cfg.DialOptions, grpc.WithChainUnaryInterceptor(intercept))
	db, err := NewClient(cfg, cfg.DialOptions...)
	c.must(err)
	defer db.Close()
	return db.CreateTable(c.t.Context(), frontend.KeyValueTable("new", 3, 2))
}

func TestCreateTableOvercomesErrors(t *testing.T) {
	for name, fault := range map[string]func(method, target string) error{
		"a commit succeeds with an error": func(method, _ string) error {
			if method == metasrvpb.Catalog_CommitTable_FullMethodName {
				return status.Error(codes.Internal, "the response was lost")
			}
			return nil
		},
		"a disk fails unknown to metasrv": func(method, target string) error {
			if method == datanodepb.Datanode_CreateReplica_FullMethodName && strings.HasSuffix(target, "10.0.0.1:1") {
				return datanode.ToGRPC(syscall.EROFS)
			}
			return nil
		},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, 1, func(t *testing.T, c *cluster) {
				began := time.Now()
				err := c.createThrough(func(
					ctx context.Context, method string, req, reply any, cc *grpc.ClientConn, call grpc.UnaryInvoker, o ...grpc.CallOption,
				) error {
					return cmp.Or(call(ctx, method, req, reply, cc, o...), fault(method, cc.Target()))
				})
				if err != nil || time.Since(began) > time.Second {
					t.Fatalf("after %s: %v", time.Since(began), err)
				}
				_, err = c.Write(t.Context(), "new", "k", nil)
				c.must(err)
			})
		})
	}
}

func TestCreateTableWaitsForANodeThatRestarts(t *testing.T) {
	simulate(t, 1, func(t *testing.T, c *cluster) {
		c.kill(c.nodes[0])
		created := make(chan error)
		go func() { created <- c.CreateTable(t.Context(), frontend.KeyValueTable("new", 1, 3)) }()
		time.Sleep(5 * time.Second)
		c.start(c.nodes[0])
		c.must(<-created)
	})
}

// A network fault may leave a connection whose handshake never arrives.
func TestSilentConnectionDoesNotHoldUpAStop(t *testing.T) {
	simulate(t, 1, func(t *testing.T, c *cluster) {
		conn, err := c.net.Host("10.9.9.9").Dial(t.Context(), c.nodes[0].ip+":1")
		c.must(err)
		defer conn.Close()
		time.Sleep(time.Second)
		began := time.Now()
		if c.nodes[0].stop(); time.Since(began) > 10*time.Second {
			t.Errorf("the stop took %s", time.Since(began))
		}
	})
}

func TestNewClusterTakesATableThatNeedsAnAbility(t *testing.T) {
	simulateNewCluster(t, inMemory, func(t *testing.T, c *cluster) {
		table := frontend.KeyValueTable("safe", 1, 3)
		table.MinInSyncReplicas = 2
		c.must(c.CreateTable(t.Context(), table))
	})
}

// The leader loses its links to the other datanodes, and dies a little later.
func TestTwoOfThreeReplicasSurviveTheLossOfOneMachine(t *testing.T) {
	simulate(t, 1, func(t *testing.T, c *cluster) {
		table := frontend.KeyValueTable("safe", 1, 3)
		table.MinInSyncReplicas = 2
		c.must(c.CreateTable(t.Context(), table))
		_, err := c.Write(t.Context(), "safe", "old", nil)
		c.must(err)
		route, err := c.frontend.Routes().Fresh(t.Context(), frontend.TableName("safe"))
		c.must(err)
		leader := c.nodes[route.Regions[0].Leader.NodeID-1]
		for _, f := range route.Regions[0].Followers {
			c.net.Refuse(leader.ip, c.nodes[f.NodeID-1].ip)
		}
		ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
		defer cancel()
		if _, err := c.Write(ctx, "safe", "new", nil); err == nil {
			t.Error("a write was acknowledged with one copy of three")
		}
		c.kill(leader)
		_, err = c.Write(t.Context(), "safe", "old", nil)
		c.must(err)
	})
}
