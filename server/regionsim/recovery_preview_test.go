package regionsim

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/metasrv/metasrv/client/clienttest"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// reportDelay is the longest time until metasrv knows a write. It covers a reconnection after a
// change of the CA.
const reportDelay = 6 * time.Second

// recoverBackAndForth lets the two nodes of a new region fail in turn. An operator recovers the
// region each time, so later recoveries bring given-up writes back.
func (f *fault) recoverBackAndForth() {
	name := fmt.Sprint("twice", f.random.Uint32())
	request := clienttest.HashTable(name, 1, 2)
	regions, err := f.createTable(request)
	if err != nil {
		return
	}
	g := regions[0]
	defer f.purgeLater(name, g.table)
	var nodes []*datanode
	for _, r := range g.record().GetReplicas() {
		nodes = append(nodes, f.randomNode(func(n *datanode) bool { return n.id == r.NodeId && running(n) }))
	}
	if len(nodes) != 2 || slices.Contains(nodes, nil) {
		return
	}
	survivor, last := nodes[0], nodes[1]
	f.note("node %d is killed, for recoveries", survivor.id)
	survivor.kill()
	for range 2 + f.random.IntN(2) {
		f.pause(lease + f.upTo(20*time.Second))
		reported := f.awaitReport(g, last)
		f.note("node %d is killed, and node %d starts", last.id, survivor.id)
		last.kill()
		survivor.start()
		f.pause(defaults.downAfter + lease)
		f.ask(fmt.Sprintf("recover region %d", g.id), func(ctx context.Context, c metasrvpb.ClusterClient) error {
			return f.recoverAndCheckPreview(ctx, c, g, reported)
		})
		survivor, last = last, survivor
	}
	survivor.start()
}

// recoverAndCheckPreview recovers g. The preview must count each acknowledged write that is lost,
// up to the reported length of the log.
func (f *fault) recoverAndCheckPreview(ctx context.Context, c metasrvpb.ClusterClient, g *region, reported int) error {
	request := &metasrvpb.RecoverRegionsRequest{RegionIds: []uint64{g.id}}
	resp, err := c.RecoverRegions(ctx, request)
	if err != nil {
		return err
	}
	preview := resp.GetRegions()[0]
	if preview.GetNodeId() == 0 {
		return errors.New(preview.String())
	}
	survivor := f.randomNode(func(n *datanode) bool { return n.id == preview.GetNodeId() }).backup()
	f.mu.Lock()
	known := slices.DeleteFunc(slices.Clone(g.acknowledged), func(w logPosition) bool { return w.length > reported })
	if lost := survivor.replicas[g.id].lacks(known); uint64(lost) > preview.GetLostWrites() {
		f.problem("the recovery of region %d loses %d writes, but its preview is %v", g.id, lost, preview)
	}
	f.mu.Unlock()
	f.giveUpWrites(g.id, survivor)
	request.AcceptDataLoss = true
	resp, err = c.RecoverRegions(ctx, request)
	f.note("the recovery: %v", resp.GetRegions())
	return err
}

// awaitReport returns the length of the log of g on n, once metasrv knows it. It returns 0 if
// metasrv doesn't hear from n.
func (f *fault) awaitReport(g *region, n *datanode) int {
	length := len(cmp.Or(n.backup().replicas[g.id], &replica{}).log)
	f.pause(reportDelay)
	ctx, cancel := context.WithTimeout(f.ctx, time.Second)
	defer cancel()
	resp, err := f.operator.Cluster().GetNode(ctx, &metasrvpb.GetNodeRequest{NodeId: n.id})
	if err != nil || resp.GetNode().GetState() != metasrvpb.NodeState_NODE_STATE_LIVE {
		return 0
	}
	return length
}

// awaitPreview waits until a recovery of region would elect the replica on n.
func (c *scenario) awaitPreview(region uint64, n *datanode) (preview *metasrvpb.RegionRecovery) {
	c.t.Helper()
	c.eventually("a recovery is possible", func() bool {
		preview = c.recoverRegion(region, false)
		return preview.GetNodeId() == n.id
	})
	return preview
}

// bringDownAfterReport kills a region leader when metasrv has stored the end of its log.
func (c *scenario) bringDownAfterReport(region uint64, n *datanode) {
	c.t.Helper()
	n.holdWrites(region)
	time.Sleep(imageAge)
	c.bringDown(n)
}

// countMissing returns how many entries of region the disk of a has and the disk of b lacks.
func countMissing(region uint64, a, b *datanode) uint64 {
	other := b.backup().replicas[region].log
	return uint64(len(slices.DeleteFunc(a.backup().replicas[region].log, func(r record) bool { return slices.Contains(other, r) })))
}

// wantPreview checks the preview of a recovery from the node last to the node survivor.
func (c *scenario) wantPreview(region uint64, survivor, last *datanode) *metasrvpb.RegionRecovery {
	c.t.Helper()
	preview := c.awaitPreview(region, survivor)
	if lost := countMissing(region, last, survivor); lost == 0 || preview.GetLostWrites() != lost {
		c.t.Errorf("the preview is %v, but %d writes are lost", preview, lost)
	}
	return preview
}

func TestPreviewComparesLogsAcrossRecoveries(t *testing.T) {
	runShrinking(t, 2, noRepairs, func(t *testing.T, c *scenario) {
		region := c.table("t", 1, 2)[0]
		last, followers, _ := c.roles(region)
		survivor := followers[0]
		time.Sleep(imageAge)
		survivor.kill()
		for round, busy := range []time.Duration{time.Minute, 10 * time.Second} {
			c.awaitWrites(region)
			time.Sleep(busy)
			c.bringDownAfterReport(region, last)
			c.changeLeader()
			survivor.start()
			preview := c.wantPreview(region, survivor, last)
			if returning := countMissing(region, survivor, last); round > 0 && preview.GetReturningWrites() != returning {
				t.Errorf("the preview is %v, but %d given-up writes return", preview, returning)
			}
			if round == 0 && preview.ReturningWrites != nil {
				t.Errorf("the first preview is %v", preview)
			}
			c.giveUpWrites(region, survivor.backup())
			if r := c.recoverRegion(region, true); !r.Recovered {
				t.Fatal(r)
			}
			survivor, last = last, survivor
		}
		survivor.start()
		c.awaitReplicated([]uint64{region}, 2, 0)
	})
}

// The survivor was a leader, and has a write that its successor never got.
func TestPreviewComparesLogsAcrossAFailover(t *testing.T) {
	runShrinking(t, 2, noRepairs, func(_ *testing.T, c *scenario) {
		region := c.table("t", 1, 2)[0]
		first, followers, _ := c.roles(region)
		second := followers[0]
		time.Sleep(imageAge)
		second.change(func() { second.stalled = true })
		c.eventually("the leader is ahead", func() bool { return countMissing(region, first, second) > 0 })
		first.kill()
		second.change(func() { second.stalled = false })
		c.awaitWrites(region)
		time.Sleep(imageAge)
		c.bringDownAfterReport(region, second)
		first.start()
		c.wantPreview(region, first, second)
		second.start()
		c.awaitWrites(region)
	})
}

func TestPreviewSaysThatTheLossIsUnknown(t *testing.T) {
	runShrinking(t, 2, noRepairs, func(t *testing.T, c *scenario) {
		region := c.table("t", 1, 2)[0]
		last, followers, _ := c.roles(region)
		c.fallBehind(region, followers[0])
		c.bringDown(last)
		c.acceptLoss(region)
		c.run(&metasrvpb.StartProcedureRequest{Procedure: &metasrvpb.StartProcedureRequest_RemoveNode{
			RemoveNode: &metasrvpb.RemoveNode{NodeId: last.id, Force: true, AcceptDataLoss: true},
		}})
		c.changeLeader()
		if preview := c.awaitPreview(region, followers[0]); !preview.GetLossUnknown() {
			t.Errorf("without the log of the removed node, the preview is %v", preview)
		}
	})
}

// The restore goes on without the only complete replica, which returns later.
func TestPreviewComparesLogsAcrossARestore(t *testing.T) {
	runShrinking(t, 2, noRepairs, func(t *testing.T, c *scenario) {
		region := c.table("t", 1, 2)[0]
		first, followers, _ := c.roles(region)
		second := followers[0]
		backup := c.backUp()
		time.Sleep(imageAge)
		second.kill()
		time.Sleep(time.Minute)
		first.kill()
		c.acceptLoss(region)
		c.restore(backup, time.Second)
		second.start()
		time.Sleep(defaults.downAfter + lease)
		c.confirm(true)
		c.eventually("the survivor writes", func() bool { return countMissing(region, second, first) > 10 })
		c.bringDownAfterReport(region, second)
		first.start()
		if preview, lost := c.awaitPreview(region, first), countMissing(region, second, first); preview.GetLostWrites() < lost {
			t.Errorf("the preview is %v, but %d writes are lost", preview, lost)
		}
	})
}
