package e2e

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/client/clienttest"
	"github.com/metasrv/metasrv/internal/health"
	"github.com/metasrv/metasrv/internal/links"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// expectedProblem describes how a problem must be reported.
type expectedProblem struct {
	// at is the member at which metactl status and /v1/health are asked.
	at *member
	// says has parts of the problem, and of the next command.
	says []string
	// series matches the metric of the problem. alert has labels of the alert, which must fire once
	// the series has been scraped for the time after.
	series, alert string
	after         time.Duration
}

// problem returns the expectedProblem for a kind of problem of a member, or of the cluster if id is
// "".
func problem(at *member, kind, id string, says ...string) expectedProblem {
	labels := fmt.Sprintf("kind=%q,member=%q", kind, id)
	return expectedProblem{at, says, "metasrv_cluster_problem{.*" + labels, `alertname="MetasrvProblem",` + labels, scrapeInterval}
}

// Each problem of addresses and of half-alive members is made with real processes. metactl status,
// /v1/health and an alert must name it.
func TestAlertsNameEachProblem(t *testing.T) {
	t.Parallel()
	promtool := os.Getenv(promtoolVar)
	if promtool == "" {
		t.Skip("needs promtool; run make alerts")
	}
	for name, cause := range map[string]func(*cluster) expectedProblem{
		"members at each other's addresses": swappedMembers,
		"a member of another cluster":       foreignMember,
		"a datanode of another cluster":     foreignDatanode,
		"a cloned member":                   clonedMember,
		"one loopback address":              sharedLoopback,
		"nodes miss the leader":             func(c *cluster) expectedProblem { return hangingPort(c, true) },
		"clients miss the leader":           func(c *cluster) expectedProblem { return hangingPort(c, false) },
		"a slow disk":                       slowLeaderDisk,
		"a disk image":                      oldDiskImage,
		"too many connections":              manyConnections,
		"a promotion that waits":            waitingPromotion,
		"a recovery":                        recovery,
		"a drop that waits":                 waitingDrop,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := prepareCluster(t, t.TempDir())
			f := cause(c)
			eventuallySays(t, func() string { return strings.Join(strings.Fields(statusAt(f.at)), " ") }, f.says...)
			eventuallySays(t, func() string { return healthAt(f.at) }, f.says...)
			r := &recording{t: t, members: c.members, series: map[string][]string{}}
			r.await("the metrics have the problem", func(s scrape) bool { return s.sum(f.series) > 0 })
			r.hold(f.after)
			r.check(promtool, []expectation{{`count(ALERTS{alertstate="firing",` + f.alert + `})`, r.now(), []sample{{"{}", 1}}}})
		})
	}
}

// others returns all members except one.
func (c *cluster) others(but *member) (others []*member) {
	for _, m := range c.members {
		if m != but {
			others = append(others, m)
		}
	}
	return others
}

// keepWriting puts a key again and again until the test ends, whatever the outcome.
func (c *cluster) keepWriting(cl *client.Client) {
	var writing sync.WaitGroup
	c.t.Cleanup(writing.Wait)
	writing.Go(func() {
		for ; c.t.Context().Err() == nil; time.Sleep(50 * time.Millisecond) {
			ctx, cancel := context.WithTimeout(c.t.Context(), 5*time.Second)
			_, _ = cl.Store().Put(ctx, &metasrvpb.PutRequest{Key: []byte("k")})
			cancel()
		}
	})
}

// copyFolder copies the data folder of a member that doesn't run.
func (c *cluster) copyFolder(from, to string) {
	c.t.Helper()
	if out, err := exec.Command("cp", "-a", from, to).CombinedOutput(); err != nil {
		c.t.Fatalf("%v: %s", err, out)
	}
}

// Without a majority, there is no metasrv leader that could export the problem.
func swappedMembers(c *cluster) expectedProblem {
	c.startAll()
	for i, m := range c.members {
		c.kill(m)
		next := c.members[(i+1)%len(c.members)]
		m.args = []string{"--grpc-addr", next.GRPC, "--raft-addr", next.Raft, "--advertise-grpc-addr", m.GRPC, "--advertise-raft-addr", m.Raft}
	}
	for _, m := range c.members {
		c.start(m)
	}
	return expectedProblem{c.members[0], []string{"which is the address of member m", "If DNS is out of date"}, "up{", `alertname="MetasrvNoLeader"`, 2 * scrapeInterval}
}

// The other cluster has a member with the same id.
func foreignMember(c *cluster) expectedProblem {
	c.startAll()
	leader, gone := c.leader(), c.follower()
	other := prepareCluster(c.t, c.t.TempDir())
	m := other.members[0]
	m.ID, other.members = gone.ID, other.members[:1]
	other.startAll()
	other.kill(m)
	c.kill(gone)
	m.GRPC, m.Raft = gone.GRPC, gone.Raft
	other.start(m)
	return problem(leader, health.KindWrongAddress, gone.ID, "of another cluster", "which is the address of member "+gone.ID, "start it on its machine")
}

func foreignDatanode(c *cluster) expectedProblem {
	c.startAll()
	cl := c.client()
	dead := clienttest.StartDatanode(c.t, c.client(), 2)
	clienttest.StartDatanode(c.t, cl, 1)
	dead.Stop()
	stranger := client.Addressee{Cluster: func() uint64 { return 99 }, Node: 7}
	f := problem(c.leader(), "wrong_node_address", "", "the address of datanode 2", "node 7 of cluster 99", "metactl node remove 2 --force")
	eventuallySays(c.t, func() string {
		cl.ReportWrongNode(2, "127.0.0.1:10002", stranger.Check(cl.ClusterID(), 2))
		return healthAt(f.at)
	}, f.says...)
	return f
}

// The clone starts first, so it can't be refused.
func clonedMember(c *cluster) expectedProblem {
	original, clone := c.members[0], c.members[1]
	c.members = c.members[:1]
	c.startAll()
	c.kill(original)
	c.copyFolder(original.Dir, clone.Dir)
	clone.ID = original.ID
	(&cluster{t: c.t, members: []*member{clone}}).startAll()
	c.start(original)
	c.members = []*member{original, clone}
	c.t.Cleanup(func() { c.members = c.members[:1] })
	return problem(clone, "copied_member", clone.ID, "copies of one data folder", "metactl snapshot save")
}

func sharedLoopback(c *cluster) expectedProblem {
	c.args = []string{"--advertise-grpc-addr", c.members[0].GRPC}
	c.startAll()
	return problem(c.leader(), "loopback_address", "", "all tell clients the address", "Set grpc-addr")
}

// hangingPort holds what this process sends to the client port of the metasrv leader. The process
// has a datanode, or only writes keys. metactl doesn't reach the port either.
func hangingPort(c *cluster, datanode bool) expectedProblem {
	l := links.New()
	c.t.Cleanup(l.Close)
	l.RegisterProcess("test", os.Getpid())
	var proxies []string
	for _, m := range c.members {
		via, err := l.StartProxy(m.ID, m.GRPC)
		if err != nil {
			c.t.Fatal(err)
		}
		m.args, proxies = []string{"--advertise-grpc-addr", via}, append(proxies, via)
	}
	c.startAll()
	cl, err := client.New(client.Config{Endpoints: proxies})
	if err != nil {
		c.t.Fatal(err)
	}
	c.t.Cleanup(func() { _ = cl.Close() })
	if datanode {
		clienttest.StartDatanode(c.t, cl, 1)
	} else {
		c.keepWriting(cl)
	}
	cut := c.leader()
	l.PauseTraffic("test", cut.ID)
	next := (&cluster{t: c.t, members: c.others(cut)}).leader()
	return problem(next, "unreachable_member", cut.ID, "could reach other members, but not member "+cut.ID, "metactl status --endpoints")
}

func slowLeaderDisk(c *cluster) expectedProblem {
	c.addSlowDisks(rand.New(rand.NewPCG(1, 1)))
	c.startAll()
	slow := c.leader()
	if slow.disk.unavailable.Load() {
		c.t.Skip("no disk can be slow here")
	}
	c.keepWriting(c.client())
	slow.disk.slow.Store(true)
	return problem(c.others(slow)[0], health.KindSlowDisk, slow.ID, "the disk of member "+slow.ID, "move the data folder")
}

// Two members have a write. One of them is set back, and forms a majority with the third.
func oldDiskImage(c *cluster) expectedProblem {
	c.args = []string{stableLeaderFlag} // further elections would give the members other histories
	c.startAll()
	keeper := c.leader()
	setBack, absent := c.others(keeper)[0], c.others(keeper)[1]
	put := func(key string) {
		c.leader()
		if out, err := c.runMetactl("kv", "put", key, "v"); err != nil {
			c.t.Fatalf("%v: %s", err, out)
		}
	}
	put("early")
	c.kill(setBack)
	c.copyFolder(setBack.Dir, setBack.Dir+".image")
	c.start(setBack)
	c.kill(absent)
	put("late")
	c.kill(keeper)
	c.kill(setBack)
	setBack.Dir += ".image"
	c.start(setBack)
	c.start(absent)
	put("after")
	c.start(keeper)
	return problem(absent, health.KindLostEntries, keeper.ID, "committed entries", "metactl snapshot save")
}

func manyConnections(c *cluster) expectedProblem {
	const limit = 50
	c.args = []string{"--max-connections", fmt.Sprint(limit)}
	c.startAll()
	leader, full := c.leader(), c.follower()
	for range 2 * limit {
		conn, err := net.Dial("tcp", full.GRPC)
		if err != nil {
			c.t.Fatal(err)
		}
		c.t.Cleanup(func() { _ = conn.Close() })
		_, _ = conn.Write([]byte("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\x00\x00\x00\x04\x00\x00\x00\x00\x00")) // the member may have refused it
	}
	return problem(leader, "too_many_connections", full.ID, "member "+full.ID+" refuses clients", "raise max-connections")
}

func waitingPromotion(c *cluster) expectedProblem {
	c.startAll()
	leader := c.leader()
	eventuallySays(c.t, func() string {
		out, _ := c.runMetactl("member", "add", "m4", "--raft-addr", freeAddrs(c.t, 1)[0], "--promote") // the output says whether it has worked
		return out
	}, "member m4 at ")
	f := problem(leader, health.KindPromotionPending, "m4", "member m4 doesn't vote yet", "metactl member promote m4")
	f.alert, f.after = `alertname="MetasrvPromotionDue",member="m4"`, 30*time.Minute
	return f
}

func recovery(c *cluster) expectedProblem {
	c.startAll()
	last := c.leader()
	for _, m := range c.members {
		c.kill(m)
	}
	args := []string{"recover", "--member-id", last.ID, "--data-dir", last.Dir, "--raft-addr", last.Raft}
	out, _ := metasrvCommand(args...) // it fails, and asks for the id
	id := regexp.MustCompile(`Type the id of the cluster, (\d+)`).FindStringSubmatch(out)
	if id == nil {
		c.t.Fatalf("asks for no id:\n%s", out)
	}
	if out, err := metasrvCommand(append(args, "--i-understand-that-writes-may-be-lost", id[1])...); err != nil {
		c.t.Fatalf("%v: %s", err, out)
	}
	_ = last.conn.Close()
	c.startSingle(last)
	return problem(last, "missing_members", "", "2 members are missing since the recovery", "metactl member add")
}

func waitingDrop(c *cluster) expectedProblem {
	c.startAll()
	cl := c.client()
	nodes := c.datanodes(cl, 1)
	if _, err := clienttest.CreateTable(c.t.Context(), cl, nodes, clienttest.HashTable("t", 1, 1)); err != nil {
		c.t.Fatal(err)
	}
	nodes[1].Stop()
	if _, err := cl.Router().Delete(c.t.Context(), &metasrvpb.DeleteRequest{TableName: clienttest.TableName("t")}); err != nil {
		c.t.Fatal(err)
	}
	says := []string{"the removal of 1 dropped table waits", "metactl node remove 1 --force"}
	return expectedProblem{c.leader(), says, "metasrv_cluster_notices", `alertname="MetasrvNoticesLast"`, time.Hour}
}
