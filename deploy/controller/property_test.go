package main

import (
	"context"
	"slices"
	"testing"

	appsv1 "k8s.io/api/apps/v1"
	"pgregory.net/rapid"

	"github.com/metasrv/metasrv/internal/devtools/seed/property"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// The invariants are in world.checkLoss and fakeMetasrv.apply.
func TestControllerConvergesSafely(t *testing.T) {
	property.Check(t, func(t *rapid.T) {
		w := newWorld(t)
		w.fixedIDs = rapid.Bool().Draw(t, "fixed ids")
		w.staleClaims = rapid.Bool().Draw(t, "stale claims")
		w.settle()
		for range 30 {
			disturb(t, w)
			for range rapid.IntRange(0, 10).Draw(t, "rounds") {
				w.writesLeft = rapid.IntRange(-1, 3).Draw(t, "writes until the kill")
				w.round()
				if rapid.IntRange(0, 3).Draw(t, "lag") < 3 {
					w.tick()
				}
			}
		}
		w.writesLeft = -1
		clear(w.crashing)
		clear(w.unschedulable)
		w.upgrade(memberSet, "last")
		w.upgrade(datanodeSet, "last")
		w.settle()
		w.wantSize(memberSet, w.cfg.members)
		w.cfg.minDatanodes, w.cfg.maxDatanodes = 0, 0
		w.settle()
		w.wantSize(datanodeSet, w.cfg.datanodes)
	})
}

var badRevisions = []string{badImage, missingImage, badProbe, badAddress, hangsSoon, badPort}

// Whatever is wrong with a revision, it reaches at most one pod, and the controller is not ready.
// A rollback, or a corrected revision, then needs no person. The controller is killed at random.
func TestBadRevisionStopsAtOnePodAndIsUndone(t *testing.T) {
	property.Check(t, func(t *rapid.T) {
		w := newWorld(t)
		w.cfg.members = rapid.SampledFrom([]int{1, 3, 5}).Draw(t, "members")
		w.cfg.datanodes = rapid.IntRange(1, 5).Draw(t, "datanodes")
		w.fixedIDs = rapid.Bool().Draw(t, "fixed ids")
		w.settle()
		set := rapid.SampledFrom([]string{memberSet, datanodeSet}).Draw(t, "set")
		bad := badRevisions
		if set == datanodeSet {
			bad = append(slices.Clone(bad), badFolder)
		}
		for _, revision := range rapid.SliceOfN(rapid.SampledFrom(bad), 1, 3).Draw(t, "attempts") {
			w.upgrade(set, revision)
			for range rapid.IntRange(1, 80).Draw(t, "rounds") {
				w.writesLeft = rapid.IntRange(-1, 3).Draw(t, "writes until the kill")
				w.round()
				w.tick()
				if reached := w.podsOf(bad...); len(reached) > 1 {
					t.Fatalf("bad revisions have reached %q; status %q", reached, w.status.Data)
				}
			}
		}
		w.writesLeft = -1
		if w.replicas(set) > 1 && w.round() {
			t.Fatalf("the controller is ready with the status %q", w.status.Data)
		}
		w.upgrade(set, rapid.SampledFrom([]string{"v1", "corrected"}).Draw(t, "way out"))
		w.settle()
		w.wantSize(memberSet, w.cfg.members)
		w.wantSize(datanodeSet, w.cfg.datanodes)
	})
}

// podsOf returns the pods that have one of the revisions.
func (w *world) podsOf(revisions ...string) (names []string) {
	for name, pod := range w.pods {
		if slices.Contains(revisions, pod.Labels[appsv1.StatefulSetRevisionLabel]) {
			names = append(names, name)
		}
	}
	return names
}

func disturb(t *rapid.T, w *world) {
	set := rapid.SampledFrom([]string{memberSet, datanodeSet}).Draw(t, "set")
	n := rapid.IntRange(0, 5).Draw(t, "number")
	kinds := []string{"members", "datanodes", "repair", "upgrade", "replace", "crash", "no capacity", "kubectl scale", "autoscale", "advice", "two controllers"}
	switch rapid.SampledFrom(kinds).Draw(t, "event") {
	case "members":
		w.cfg.members = n | 1
	case "datanodes":
		w.cfg.datanodes, w.cfg.minDatanodes, w.cfg.maxDatanodes = n+1, 0, 0
	case "repair":
		clear(w.crashing)
		clear(w.unschedulable)
	case "upgrade":
		w.upgrade(set, rapid.SampledFrom(append([]string{"v1", "v2", "v3", "v4"}, badRevisions...)).Draw(t, "revision"))
	case "crash":
		w.crashing[podName(set, n)] = true
	case "no capacity":
		w.unschedulable[podName(set, n)] = true
	case "kubectl scale":
		w.scale(set, n)
	case "autoscale":
		w.autoscale()
	case "advice":
		if w.cfg.followsAdvice() && w.policy.GetMode() == modeAuto && len(w.decisionsIn(proposed, admitted, running)) == 0 {
			w.propose([]metasrvpb.DecisionKind{kindAdd, kindRemove}[n%2])
		}
	case "replace":
		w.autoscale()
		if node := w.nodes[podName(datanodeSet, n)]; node != nil && len(w.decisionsIn(proposed, admitted, running)) == 0 {
			w.run(2)
			if w.policy.GetMode() == modeAuto {
				w.propose(kindReplace).FromNodeId = node.Peer.Id
			}
		}
	case "two controllers":
		slow := w.controller()
		slow.dial = func(ctx context.Context) (metasrvClient, error) {
			w.round()
			return w.dial(ctx)
		}
		slow.round(context.Background())
	}
}
