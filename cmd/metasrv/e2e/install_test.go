package e2e

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/client/clienttest"
	"github.com/metasrv/metasrv/internal/devtools/suite"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// A lagging member installs a snapshot while clients write. The watches on that member stop, and
// begin again. They must report the same changes as watches on a member that never lagged, with no
// change missing or repeated.
func TestWatchesAcrossASnapshotInstall(t *testing.T) {
	suite.SlowE2E(t)
	// Two members must keep their metasrv leader, also while other tests keep the disk busy.
	c := prepareCluster(t, t.TempDir(), "--log-entries", "256", stableLeaderFlag)
	l := newLinks(t, c.members)
	for _, m := range c.members {
		c.start(m)
		l.RegisterProcess(m.ID, m.PID())
		c.connect(m)
	}
	t.Cleanup(c.end)
	leader, behind, cl := c.leader(), c.follower(), c.client()
	nodes := c.datanodes(cl, 2)

	ctx, stop := context.WithCancel(t.Context())
	var watching, loading sync.WaitGroup
	defer watching.Wait()
	defer loading.Wait()
	defer stop()
	reach := func(what string, w topics, runs int, revision uint64) {
		t.Helper()
		eventually(t, what, func() bool {
			n, upTo := w.reached()
			return n >= runs && upTo >= revision
		})
	}
	whole := watchAll(ctx, t, leader, 0, &watching)
	reach("the watches on the metasrv leader have begun", whole, 1, 1)
	lagging := watchAll(ctx, t, behind, written(t, cl), &watching)
	load, endLoad := context.WithCancel(ctx)
	defer endLoad()
	loadAll(load, t, cl, nodes, &loading)
	// The follower will miss fewer revisions than its feed can hold. Its feed must still lose them,
	// because the follower gets a snapshot.
	for from, n := written(t, cl), uint64(100); n <= 3000; n += 100 { // the timeout is for each step
		reach("the watches follow", lagging, 1, from+n)
	}

	cut(c, behind, l.PauseTraffic)
	status, err := metasrvpb.NewClusterClient(behind.conn).Status(t.Context(), &metasrvpb.StatusRequest{})
	if err != nil {
		t.Fatal(err)
	}
	// On a busy machine, another member may lead meanwhile.
	keepsEntries := func(m *member) bool {
		return m != behind && droppedUpTo(m.log(t)) <= status.AppliedIndex+256 // the follower may have received more entries
	}
	for step := 0; slices.ContainsFunc(c.members, keepsEntries); step++ { // the timeout is for each step
		if step == 1000 {
			t.Fatal("the others keep what the follower lacks")
		}
		_, upTo := whole.reached()
		reach("the load goes on", whole, 1, upTo+100)
	}
	l.ResetConnections(behind.ID) // otherwise the follower could get all entries that it lacks from the delayed messages
	cut(c, behind, l.ResumeTraffic)
	reach("the watches have begun again", lagging, 2, 0)
	reach("the watches follow after the install", lagging, 2, written(t, cl)+100)
	endLoad()
	loading.Wait()
	last := written(t, cl)
	reach("the watches have told everything", lagging, 2, last)
	reach("the watches on the metasrv leader have told everything", whole, 1, last)
	stop()
	watching.Wait()
	for topic, w := range lagging {
		t.Run(topic, func(t *testing.T) { w.check(t, whole[topic]) })
	}
}

// cut calls with for each link of a member.
func cut(c *cluster, m *member, with func(from, to string)) {
	for _, other := range c.members {
		if other != m {
			with(other.ID, m.ID)
			with(m.ID, other.ID)
		}
	}
}

// droppedUpTo returns the last entry that was removed from the beginning of a member's log,
// according to its messages.
func droppedUpTo(messages string) (index uint64) {
	for line := range strings.SplitSeq(messages, "\n") {
		if _, after, found := strings.Cut(line, "raft: compacting logs"); found {
			for field := range strings.FieldsSeq(after) {
				if n, err := strconv.ParseUint(strings.TrimPrefix(field, "to="), 10, 64); err == nil {
					index = n
				}
			}
		}
	}
	return index
}

// written writes a key, and returns its revision.
func written(t *testing.T, cl *client.Client) uint64 {
	t.Helper()
	resp, err := cl.Store().Put(t.Context(), &metasrvpb.PutRequest{Key: []byte("mark")}, client.Once())
	if err != nil {
		t.Fatal(err)
	}
	return resp.Header.Revision
}

// loadAll changes everything that can be watched, until ctx ends.
func loadAll(ctx context.Context, t *testing.T, cl *client.Client, nodes map[uint64]*clienttest.Datanode, wg *sync.WaitGroup) {
	repeat := func(what string, do func(i int) error) {
		wg.Go(func() {
			for i := 0; ctx.Err() == nil; i++ {
				if err := do(i); err != nil && ctx.Err() == nil {
					t.Errorf("%s %d: %v", what, i, err)
				}
			}
		})
	}
	for w := range 4 {
		repeat("write", func(i int) error {
			key := fmt.Appendf(nil, "k%d_%d", w, i%7)
			if i%5 == 4 {
				_, err := cl.Store().DeleteRange(ctx, &metasrvpb.DeleteRangeRequest{Key: key})
				return err
			}
			_, err := cl.Store().Put(ctx, &metasrvpb.PutRequest{Key: key, Value: fmt.Append(nil, i)}, client.Once())
			return err
		})
	}
	repeat("table", func(i int) error {
		name := fmt.Sprintf("t%d", i)
		if _, err := clienttest.CreateTable(ctx, cl, nodes, clienttest.HashTable(name, 2, 1)); err != nil || i%2 == 0 {
			return err
		}
		_, err := cl.Router().Delete(ctx, &metasrvpb.DeleteRequest{TableName: clienttest.TableName(name)})
		return err
	})
	repeat("frontend", func(i int) error { return register(ctx, cl, uint64(100+i%5)) })
}

// register registers a frontend again.
func register(ctx context.Context, cl *client.Client, id uint64) error {
	ctx, end := context.WithCancel(ctx)
	defer end()
	return client.NewHeartbeatTask(cl, client.HeartbeatConfig{
		Peer:         &metasrvpb.Peer{Id: id, Addr: fmt.Sprintf("127.0.0.1:%d", 10_000+id)},
		NodeInfo:     &metasrvpb.NodeInfo{Role: metasrvpb.NodeRole_NODE_ROLE_FRONTEND},
		OnRegistered: func(uint64) { end() },
	}).Run(ctx)
}
