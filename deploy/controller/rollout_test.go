package main

import (
	"maps"
	"slices"
	"testing"
)

func (w *world) wantHeld(want ...string) {
	w.t.Helper()
	held := slices.DeleteFunc(slices.Sorted(maps.Keys(w.pods)), func(name string) bool { return w.pods[name].Labels[heldKey] != "true" })
	if !slices.Equal(held, want) {
		w.t.Fatalf("%q are held, want %q", held, want)
	}
}

func TestRolloutOrder(t *testing.T) {
	w := installed(t)
	w.upgrade(memberSet, "v2")
	w.upgrade(datanodeSet, "v2")
	w.settle()
	w.wantLosses("evict x-2", "evict x-0", "evict x-1", "evict x-datanodes-2", "evict x-datanodes-1", "evict x-datanodes-0")
	w.wantHeld()
}

func TestRolloutWaitsForMinReadySeconds(t *testing.T) {
	w := installed(t)
	w.sets[memberSet].Spec.MinReadySeconds = 600
	w.upgrade(memberSet, "v2")
	w.run(200)
	w.wantLosses("evict x-2")
	w.wantStatus(membersKey, "pod x-2 has been ready for less than 10m0s")
}

func TestBadRevisionBreaksOnePod(t *testing.T) {
	for revision, repair := range map[string]string{badImage: "delete pods x-2", badProbe: "evict x-2"} {
		w := installed(t)
		w.upgrade(memberSet, revision)
		w.run(30)
		w.wantLosses("evict x-2")
		w.wantStatus(membersKey, "see: kubectl -n ns logs x-2")
		w.upgrade(memberSet, "v1")
		w.settle()
		w.wantLosses(repair)
	}
}

func TestBrokenPodHoldsTheOthers(t *testing.T) {
	w := installed(t)
	w.crashing["x-0"] = true
	w.tick()
	w.upgrade(memberSet, "v2")
	w.run(30)
	w.wantLosses("delete pods x-0")
	w.wantHeld("x-1", "x-2")
	w.wantStatus(membersKey, "x-2 is not restarted while pod x-0 is broken (CrashLoopBackOff)")
}

func TestRefusedStopHoldsPods(t *testing.T) {
	w := installed(t)
	w.stopReasons = []string{"1 region would have no working in-sync replica"}
	w.upgrade(datanodeSet, "v2")
	w.run(10)
	w.wantLosses()
	w.wantHeld("x-datanodes-0", "x-datanodes-1", "x-datanodes-2")
	w.wantStatus(datanodesKey, w.stopReasons[0])
}

func TestMembersWithoutLeaderAreReplacedAfterGrace(t *testing.T) {
	w := installed(t)
	for name, m := range w.members {
		m.SilentMs = 1000
		w.setRunning(w.pods[name], false)
	}
	w.upgrade(memberSet, "restore")
	w.round()
	w.wantLosses()
	w.now = w.now.Add(unreadyGrace)
	w.round()
	w.wantLosses("delete pods x-0", "delete pods x-1", "delete pods x-2")
}

func TestSinglePodsAreNotHeld(t *testing.T) {
	w := newWorld(t)
	w.cfg.members, w.cfg.datanodes, w.stopReasons = 1, 1, []string{"no"}
	w.settle()
	w.wantHeld()
	w.upgrade(memberSet, "v2")
	w.upgrade(datanodeSet, "v2")
	w.settle()
	w.wantLosses("evict x-0", "evict x-datanodes-0")
}

func TestChecksOfMillionRegionsAreSampled(t *testing.T) {
	w := installed(t)
	for _, n := range w.nodes {
		n.Replicas = 1_000_000
	}
	w.stopReasons = []string{"no"}
	const rounds = 2000
	w.run(rounds)
	w.wantHeld("x-datanodes-0", "x-datanodes-1", "x-datanodes-2")
	if mean := w.scanned / rounds; mean > 2*replicasPerRound {
		t.Errorf("a round scans %d replicas", mean)
	}
}

func TestWrongProbeDoesNotBlockScaleIn(t *testing.T) {
	w := newWorld(t)
	w.upgrade(memberSet, badProbe)
	w.run(20)
	w.upgrade(memberSet, "v2")
	w.cfg.members = 1
	w.settle()
	w.wantSize(memberSet, 1)
}

// The programs of release 04c172bf can't register a name or an ordinal.
func TestRolloutOfDatanodesWithoutLabels(t *testing.T) {
	w := installed(t)
	for _, n := range w.nodes {
		n.Info.Labels, n.Peer.Addr = nil, "10.0.0.1:4001"
	}
	w.upgrade(datanodeSet, "v2")
	w.run(5)
	w.wantLosses()
	w.wantStatus(datanodesKey, "no node has the label")
	for name, n := range w.nodes {
		n.Peer.Addr = name + ".x-datanodes.ns.svc:4001"
	}
	w.settle()
	w.wantSize(datanodeSet, 3)
}

func TestControllerIsReadyOnlyAfterMinReadySeconds(t *testing.T) {
	w := installed(t)
	w.sets[datanodeSet].Spec.MinReadySeconds = 600
	w.run(200)
	w.cfg.datanodes = 4
	w.run(20)
	w.wantStatus(datanodesKey, "pod x-datanodes-3 has been ready for less than 10m0s")
	w.settle()
}
