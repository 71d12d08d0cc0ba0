package main

import (
	"context"
	"errors"
	"strings"
	"testing"

	appsv1 "k8s.io/api/apps/v1"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

func TestReadyPodWithoutHeartbeatsStopsTheRollout(t *testing.T) {
	w := installed(t)
	w.upgrade(datanodeSet, badAddress)
	w.run(60)
	w.wantLosses("evict " + lastDatanode)
	w.wantStatus(datanodesKey, "pod x-datanodes-2 is ready, but metasrv gets no heartbeats from its node")
	w.wantStatus(datanodesKey, "kubectl -n ns logs x-datanodes-2. If the new revision is bad")
	w.wantHeld("x-datanodes-0", "x-datanodes-1")
	if w.pods[lastDatanode].Labels[outOfServiceKey] == "" {
		t.Error("the disruption budget still protects the pod")
	}
	w.stopReasons = []string{"8 regions would have too few in-sync replicas"}
	w.upgrade(datanodeSet, "v1")
	w.settle()
	w.wantLosses("delete pods " + lastDatanode)
}

func TestBadFirstInstallIsNotReadyAndCanBeCorrected(t *testing.T) {
	for set, revision := range map[string]string{datanodeSet: badAddress, memberSet: badPort} {
		w := newWorld(t)
		w.upgrade(set, revision)
		for range 60 {
			if w.round() {
				t.Fatalf("%s: ready with the status %q", revision, w.status.Data)
			}
			w.tick()
		}
		if all := w.status.Data[membersKey] + w.status.Data[datanodesKey]; !strings.Contains(all, "is ready, but") {
			t.Errorf("%s: the status is %q", revision, w.status.Data)
		}
		w.upgrade(set, "corrected")
		w.settle()
		w.wantSize(set, 3)
	}
}

// Datanodes that are cut off from metasrv keep serving, but not after a restart.
func TestRolloutSparesDatanodesThatAreAllCutOff(t *testing.T) {
	w := installed(t)
	w.upgrade(datanodeSet, "v2")
	for range 100 {
		for _, n := range w.nodes {
			n.State = down
		}
		w.run(1)
	}
	w.wantLosses("delete pods " + lastDatanode)
	w.wantHeld("x-datanodes-0", "x-datanodes-1", lastDatanode)
}

func TestShortSilenceReplacesNoPod(t *testing.T) {
	w := installed(t)
	w.stopReasons = []string{"no"}
	w.upgrade(datanodeSet, "v2")
	for round := range 100 {
		if round%6 > 0 { // for 25 s at a time
			w.nodes["x-datanodes-0"].State = down
		}
		w.run(1)
	}
	w.wantLosses()
}

func TestMemberWithoutGRPCStaysWhileTheQuorumNeedsIt(t *testing.T) {
	w := installed(t)
	w.upgrade(memberSet, badPort)
	w.run(30)
	w.wantLosses("evict x-2")
	w.wantStatus(membersKey, "pod x-2 is ready, but its member doesn't respond at x-2.")
	w.crashing["x-0"] = true
	w.tick()
	w.upgrade(memberSet, "v1")
	w.run(30)
	w.wantLosses()
	clear(w.crashing)
	w.settle()
	w.wantLosses("delete pods x-2")
}

func TestProblemOfAnOlderPodDoesNotStopARollback(t *testing.T) {
	w := installed(t)
	w.upgrade(datanodeSet, badProbe)
	w.run(30)
	w.upgrade(datanodeSet, "v1")
	w.until(func() bool {
		w.nodes["x-datanodes-0"].Problem = "its disk is full"
		return len(w.podsOf(badProbe)) == 0
	})
}

func TestScaleOutWithBadRevisionIsUndone(t *testing.T) {
	w := installed(t)
	w.cfg.datanodes = 5
	w.upgrade(datanodeSet, badAddress)
	w.run(40)
	w.wantLosses()
	w.cfg.datanodes = 3
	w.upgrade(datanodeSet, "v1")
	w.settle()
	w.wantSize(datanodeSet, 3)
}

// A member that advertises a wrong address passes all probes, but hides the metasrv leader.
func TestRolloutWithoutAReachableLeaderStopsAtOneMember(t *testing.T) {
	w := installed(t)
	w.upgrade(memberSet, "v2")
	w.leaderHidden = true
	w.run(100)
	w.wantLosses("delete pods x-2")
	w.upgrade(memberSet, "v1")
	w.run(100)
	w.wantLosses("delete pods x-2")
}

// silence hides the heartbeats of the datanodes of a revision. They keep serving.
func (w *world) silence(revision string) {
	for name, n := range w.nodes {
		if pod := w.pods[name]; pod != nil && pod.Labels[appsv1.StatefulSetRevisionLabel] == revision {
			n.State = down
		}
	}
}

func (w *world) unreadyDatanodes() (count int) {
	for i := range w.replicas(datanodeSet) {
		if !w.isReady(podName(datanodeSet, i)) {
			count++
		}
	}
	return count
}

func TestCutOffPodsAreReplacedOneAtATime(t *testing.T) {
	w := newWorld(t)
	w.cfg.datanodes = 5
	w.settle()
	w.run(3)
	w.upgrade(datanodeSet, "v2")
	for i := range 4 { // these replacements stay pending, as during a slow pull
		w.unschedulable[podName(datanodeSet, i)] = true
	}
	for range 60 {
		w.silence("v1")
		w.run(1)
	}
	if n := w.unreadyDatanodes(); n > 1 {
		t.Errorf("%d of 5 pods are stopped: %q", n, w.losses)
	}
}

func TestMemberStaysWhileAnotherIsNoVoter(t *testing.T) {
	w := installed(t)
	w.upgrade(memberSet, "v2")
	for range 10 {
		w.members["x-0"].Voter = false
		w.deaf["x-2"] = true
		w.run(1)
	}
	w.wantLosses()
}

func TestInstallWithUnreachableDatanodesIsNotReady(t *testing.T) {
	w := newWorld(t)
	w.upgrade(datanodeSet, badPort)
	w.run(60)
	if w.round() {
		t.Errorf("ready with %q, although each node has the problem %q", w.status.Data, w.nodes[lastDatanode].Problem)
	}
}

func TestUnrelatedProblemDoesNotSpreadABadRevision(t *testing.T) {
	w := installed(t)
	w.upgrade(datanodeSet, "v2")
	for range 60 {
		w.nodes["x-datanodes-0"].Problem = "it keeps reporting implausible stats"
		w.nodes["x-datanodes-1"].Problem = "it keeps reporting implausible stats"
		for _, name := range w.podsOf("v2") {
			w.nodes[name].Problem = "its heartbeats have had no report of its replicas, so it gets no leases"
		}
		w.run(1)
	}
	if reached := w.podsOf("v2"); len(reached) > 1 {
		t.Errorf("the bad revision has reached %q: %q", reached, w.losses)
	}
}

func TestOldMarkDoesNotSkipTheGracePeriod(t *testing.T) {
	w := installed(t)
	w.stopReasons = []string{"it has the only replica"}
	w.nodes[lastDatanode].State = metasrvpb.NodeState_NODE_STATE_UNKNOWN
	w.round()
	for range 60 { // the controller is down, and the node works
		w.tick()
	}
	w.upgrade(datanodeSet, "v2")
	w.nodes[lastDatanode].State = metasrvpb.NodeState_NODE_STATE_UNKNOWN
	w.round()
	w.wantLosses()
}

func TestControllerWithoutItsCertificateDeletesNoMember(t *testing.T) {
	w := installed(t)
	w.upgrade(memberSet, "v2")
	for range 30 {
		c := w.controller()
		c.dial = func(context.Context) (metasrvClient, error) {
			return metasrvClient{}, errors.New("the Secret lacks tls.crt")
		}
		c.round(t.Context())
		w.tick()
	}
	w.wantLosses()
}

func TestLiveAnonymousNodesAreNotDeleted(t *testing.T) {
	w := installed(t)
	w.stopReasons = []string{"it has the only replica"}
	w.upgrade(datanodeSet, "v2")
	w.nodes["x-datanodes-0"].Info.Labels = nil
	w.nodes["x-datanodes-1"].Info.Labels = nil
	w.run(30)
	w.wantLosses()
}

func TestGoodRolloutSuggestsNoRollback(t *testing.T) {
	w := installed(t)
	w.upgrade(datanodeSet, "v2")
	for range 40 {
		w.run(1)
		if status := w.status.Data[datanodesKey]; strings.Contains(status, "helm rollback") {
			t.Fatal(status)
		}
	}
}

// The bad member is x-0. It becomes the metasrv leader, and advertises a wrong address.
func TestCorrectedRevisionReachesTheHiddenLeader(t *testing.T) {
	w := installed(t)
	w.upgrade(memberSet, "wrong-address")
	delete(w.pods, "x-0")
	w.tick()
	w.tick()
	w.upgrade(memberSet, "corrected")
	for range 200 {
		w.leaderHidden = len(w.podsOf("wrong-address")) > 0
		w.run(1)
	}
	if w.leaderHidden {
		t.Errorf("stuck after %q with %q", w.losses, w.status.Data[membersKey])
	}
}

func TestBadMembersCostNoDatanode(t *testing.T) {
	w := installed(t)
	w.upgrade(memberSet, badImage)
	w.upgrade(datanodeSet, badImage)
	w.run(20)
	for range 20 {
		w.silence("v1")
		w.run(1)
	}
	w.wantLosses("evict x-2")
}
