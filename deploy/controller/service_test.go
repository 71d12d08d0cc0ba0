package main

import (
	"strings"
	"testing"
)

func TestReadyPodWithoutHeartbeatsStopsTheRollout(t *testing.T) {
	w := installed(t)
	w.upgrade(datanodeSet, badAddress)
	w.run(60)
	w.wantLosses("evict " + lastDatanode)
	w.wantStatus(datanodesKey, "pod x-datanodes-2 is ready, but metasrv gets no heartbeats from its node")
	w.wantStatus(datanodesKey, "kubectl -n ns logs x-datanodes-2. If the new revision is bad, roll it back with helm rollback")
	w.wantHeld("x-datanodes-0", "x-datanodes-1")
	if w.pods[lastDatanode].Labels[brokenKey] == "" {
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
