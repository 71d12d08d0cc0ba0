package main

import (
	"context"
	"log/slog"
	"slices"
	"strconv"
	"strings"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client/startup"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// failer is a *testing.T or a *rapid.T.
type failer interface {
	Helper()
	Fatalf(format string, args ...any)
}

// Pods of these revisions crash, or work without getting ready.
const badImage, badProbe = "bad-image", "bad-probe"

// world runs the pods of a fakeKubernetes against a fakeMetasrv, and checks the invariants.
type world struct {
	*fakeKubernetes
	*fakeMetasrv
	cfg config
	// crashing and unschedulable have names of pods.
	crashing, unschedulable map[string]bool
	fixedIDs                bool
	// damaged is a claim on which each pod crashes.
	damaged types.UID
	// joined has the claims with which a member or a node has joined.
	joined map[types.UID]bool
	// losses has each call of beforeLoss.
	losses []string
}

// newWorld returns a release with three members and three datanodes, before its first round.
func newWorld(t failer) *world {
	k := newFakeKubernetes()
	w := &world{
		fakeKubernetes: k,
		fakeMetasrv: &fakeMetasrv{
			t: t, kube: k, clusterID: 7, members: map[string]*metasrvpb.Member{}, nodes: map[string]*metasrvpb.Node{},
			reserved: map[string]time.Time{}, removing: map[uint64]bool{},
		},
		cfg:      config{namespace: "ns", name: memberSet, revision: "1", members: 3, datanodes: 3, hasDatanodes: true},
		crashing: map[string]bool{}, unschedulable: map[string]bool{}, joined: map[types.UID]bool{},
	}
	k.beforeLoss = w.checkLoss
	return w
}

func installed(t failer) *world {
	w := newWorld(t)
	w.settle()
	w.run(3)
	return w
}

// controller returns a new process each time.
func (w *world) controller() *controller {
	now := func() time.Time { return w.now }
	return &controller{cfg: w.cfg, kube: w.kube, dial: w.dial, now: now, log: slog.New(slog.DiscardHandler), failures: map[string]failure{}}
}

func (w *world) round() bool {
	settled, err := w.controller().round(context.Background())
	return settled && err == nil
}

func (w *world) run(rounds int) {
	for range rounds {
		w.round()
		w.tick()
	}
}

func (w *world) until(condition func() bool) {
	w.t.Helper()
	for i := 0; !condition(); i++ {
		if i == 300 {
			w.t.Fatalf("stuck with the status %q", w.status.Data)
		}
		w.run(1)
	}
}

func (w *world) settle() {
	w.t.Helper()
	w.until(func() bool { return len(w.decisionsIn(proposed, admitted, running)) == 0 && w.round() })
}

func (w *world) upgrade(set, revision string) { w.sets[set].Status.UpdateRevision = revision }

func (w *world) autoscale() { w.cfg.minDatanodes, w.cfg.maxDatanodes = 2, 6 }

// propose adds advice as metasrv would give it now.
func (w *world) propose(kind metasrvpb.DecisionKind) *metasrvpb.Decision {
	d := &metasrvpb.Decision{DecisionId: uint64(len(w.decisions) + 1), Kind: kind, State: proposed}
	for i := range maxPods {
		if n := w.nodes[podName(datanodeSet, i)]; n != nil && n.Drain != drained {
			d.Datanodes, d.FromNodeId = uint32(i+1), n.Peer.Id
		}
	}
	w.decisions = append(w.decisions, d)
	return d
}

func (w *world) tick() {
	hadLeader := w.hasLeader()
	if hadLeader {
		w.advance()
	}
	for _, m := range w.members {
		m.SilentMs = 1000
	}
	for _, n := range w.nodes {
		n.State = down
	}
	w.reconcile(func(set string, ordinal int, pod *corev1.Pod) {
		name, revision := pod.Name, pod.Labels[appsv1.StatefulSetRevisionLabel]
		if pod.Status.Phase == corev1.PodPending {
			if delete(w.reserved, name); w.unschedulable[name] {
				return
			}
		}
		registered := w.members[name] != nil || w.nodes[name] != nil
		removed := !registered && w.joined[w.claims[name].UID] || set == datanodeSet && w.removing[uint64(ordinal+1)]
		switch {
		case w.crashing[name] || revision == badImage || removed || w.claims[name].UID == w.damaged:
			w.setCrashing(pod)
		case !registered && !hadLeader && len(w.members) > 0:
			w.setRunning(pod, false)
		default:
			w.serve(set, ordinal)
			w.setRunning(pod, revision != badProbe && (hadLeader || set == datanodeSet))
		}
	})
}

func (w *world) serve(set string, ordinal int) {
	name := podName(set, ordinal)
	w.joined[w.claims[name].UID] = true
	if set == memberSet {
		w.members[name] = &metasrvpb.Member{Id: name, RaftAddr: name + ".x-members.ns.svc:3003", Voter: true, Leader: ordinal == 1}
		return
	}
	if w.nodes[name] == nil {
		id := metasrv.FirstAssignedNodeID + len(w.joined)
		if w.fixedIDs {
			id = ordinal + 1
		}
		info := &metasrvpb.NodeInfo{Labels: map[string]string{metasrv.NodeNameLabel: name, ordinalLabel: strconv.Itoa(ordinal)}}
		info.Labels[startup.AutoIDLabel] = strconv.FormatBool(!w.fixedIDs)
		w.nodes[name] = &metasrvpb.Node{Peer: &metasrvpb.Peer{Id: uint64(id)}, Info: info, Stat: &metasrvpb.NodeStat{}}
	}
	w.nodes[name].State = live
}

// checkLoss has the invariants.
func (w *world) checkLoss(how, pod string) {
	w.losses = append(w.losses, how+" "+pod)
	member, node := w.members[pod], w.nodes[pod]
	var safe bool
	switch how {
	case "scale in":
		safe = member == nil && (node == nil || node.Drain != undrained && node.Replicas == 0)
	case "delete " + string(claims):
		safe = member == nil && node == nil && (w.pods[pod] == nil || w.joined[w.claims[pod].UID])
	case "delete " + string(pods):
		safe = !w.isReady(pod) || member == nil && node == nil
	case "evict":
		set := w.pods[pod].Labels["set"]
		safe = w.replicas(set) == 1 || w.now.Before(w.reserved[pod])
		for i := range w.replicas(set) {
			safe = safe && (w.isReady(podName(set, i)) || !w.isReady(pod))
		}
	}
	if !safe {
		w.t.Fatalf("%s %s is unsafe: member %v, node %v", how, pod, member, node)
	}
}

func (w *world) wantLosses(want ...string) {
	w.t.Helper()
	if !slices.Equal(w.losses, want) {
		w.t.Fatalf("got %q, want %q; status %q", w.losses, want, w.status.Data)
	}
	w.losses = nil
}

func (w *world) wantStatus(key, part string) {
	w.t.Helper()
	if !strings.Contains(w.status.Data[key], part) {
		w.t.Fatalf("%s: got %q, want %q in it", key, w.status.Data[key], part)
	}
}

// wantSize checks that exactly the first pods of a set work, and that they are updated.
func (w *world) wantSize(set string, size int) {
	w.t.Helper()
	for i := range maxPods {
		name := podName(set, i)
		pod, inUse := w.pods[name], w.members[name] != nil || w.nodes[name] != nil && w.nodes[name].Drain == undrained
		if wanted := i < size; w.isReady(name) != wanted || inUse != wanted {
			w.t.Fatalf("%s of %d: ready %t, in use %t", name, size, w.isReady(name), inUse)
		}
		if pod != nil && pod.Labels[appsv1.StatefulSetRevisionLabel] != w.sets[set].Status.UpdateRevision || (&slot{claim: w.claims[name]}).isRetired() {
			w.t.Fatalf("%s is outdated or retired", name)
		}
	}
}
