package main

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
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

// The pods of these revisions fail.
const (
	// badImage crashes, and missingImage stays pending.
	badImage, missingImage = "bad-image", "missing-image"
	// badProbe works without getting ready.
	badProbe = "bad-probe"
	// badAddress gets ready, but metasrv never hears from it.
	badAddress = "bad-address"
	// hangsSoon works for a moment, and then stays ready without working.
	hangsSoon = "hangs-soon"
	// badFolder keeps the data of a datanode outside its volume.
	badFolder = "bad-folder"
	// badPort gets ready and is heard. A member then serves no gRPC, and a datanode has a problem.
	badPort = "bad-port"
)

// world runs the pods of a fakeKubernetes against a fakeMetasrv, and checks the invariants.
type world struct {
	*fakeKubernetes
	*fakeMetasrv
	cfg     config
	metrics *metrics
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
			reserved: map[string]time.Time{}, removing: map[uint64]bool{}, deaf: map[string]bool{},
		},
		cfg:      config{namespace: "ns", name: memberSet, revision: "1", members: 3, datanodes: 3, hasDatanodes: true},
		crashing: map[string]bool{}, unschedulable: map[string]bool{}, joined: map[types.UID]bool{}, metrics: newMetrics(),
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
	return &controller{
		cfg: w.cfg, kube: w.kube, dial: w.dial, probe: w.probe, now: func() time.Time { return w.now },
		log: slog.New(slog.DiscardHandler), metrics: w.metrics, failures: map[string]failure{}, progress: map[string]*progress{},
	}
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
			w.t.Fatalf("stuck with the status %q; the pods are:%s", w.status.Data, w.describePods())
		}
		w.run(1)
	}
}

func (w *world) describePods() string {
	var text strings.Builder
	for _, name := range slices.Sorted(maps.Keys(w.pods)) {
		pod := w.pods[name]
		fmt.Fprintf(&text, "\n%s: age %s, ready %t, labels %v, member %v", name, w.now.Sub(pod.CreationTimestamp.Time), w.isReady(name), pod.Labels, w.members[name])
	}
	return text.String()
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
		if n.Problem == unreachedByPeers {
			n.Problem = ""
		}
	}
	clear(w.deaf)
	w.reconcile(func(set string, ordinal int, pod *corev1.Pod) {
		name, revision := pod.Name, pod.Labels[appsv1.StatefulSetRevisionLabel]
		if pod.Status.Phase == corev1.PodPending {
			if delete(w.reserved, name); w.unschedulable[name] || revision == missingImage {
				return
			}
		}
		registered := w.members[name] != nil || w.nodes[name] != nil
		removed := !registered && w.joined[w.claims[name].UID] || set == datanodeSet && w.removing[uint64(ordinal+1)]
		switch {
		case w.crashing[name] || revision == badImage || removed || w.claims[name].UID == w.damaged:
			w.setCrashing(pod)
		case revision == badAddress, revision == hangsSoon && w.now.Sub(pod.CreationTimestamp.Time) > 10*time.Second:
			w.setRunning(pod, hadLeader || set == datanodeSet)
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
	hasBadPort := w.pods[name].Labels[appsv1.StatefulSetRevisionLabel] == badPort
	if set == memberSet {
		w.deaf[name] = hasBadPort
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
	w.nodes[name].Info.StorageUuid = string(w.claims[name].UID)
	if w.pods[name].Labels[appsv1.StatefulSetRevisionLabel] == badFolder {
		w.nodes[name].Info.StorageUuid = string(w.pods[name].UID)
	}
	if hasBadPort {
		w.nodes[name].Problem = unreachedByPeers
	}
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
		heard := member != nil && responds(member) || node != nil && isLive(node)
		// Of one or two members, none can restart without a pause.
		keepsQuorum := w.respondingWithout(pod) >= min(len(w.members)/2+1, len(w.members)-1) || !w.hasLeader()
		safe = !w.isReady(pod) || !heard || w.now.Before(w.reserved[pod]) || (w.deaf[pod] || w.leaderHidden) && keepsQuorum
	case "evict":
		set := w.pods[pod].Labels["set"]
		safe = w.replicas(set) == 1 || w.now.Before(w.reserved[pod])
		for i := range w.replicas(set) {
			safe = safe && (w.isReady(podName(set, i)) || !w.isReady(pod))
		}
	}
	if !safe {
		w.t.Fatalf("%s %s is unsafe: member %v, node %v; the pods are:%s", how, pod, member, node, w.describePods())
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
