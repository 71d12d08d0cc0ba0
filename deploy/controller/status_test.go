package main

import (
	"errors"
	"strings"
	"testing"
	"time"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

const metactlInPod = "kubectl -n ns exec service/x -- metactl "

func TestStatusOfLostVolumesLeadsToRestore(t *testing.T) {
	w := installed(t)
	for name := range w.members {
		w.setRunning(w.pods[name], false)
	}
	clear(w.members)
	w.round()
	w.wantStatus(membersKey, metactlInPod+"status")
	w.wantStatus(membersKey, "restore.from")
	w.setCrashing(w.pods["x-1"])
	w.round()
	w.wantStatus(membersKey, "kubectl -n ns logs x-1")
}

func TestStatusOfHeldPodSaysHowToGoOn(t *testing.T) {
	w := installed(t)
	w.stopReasons = []string{"1 region would have no working in-sync replica"}
	w.upgrade(datanodeSet, "v2")
	w.run(5)
	for _, want := range []string{metactlInPod + "table set-replicas", "kubectl delete pod"} {
		w.wantStatus(datanodesKey, want)
		if got := w.pods[lastDatanode].Annotations[heldBecauseKey]; !strings.Contains(got, want) {
			t.Errorf("held because %q, want %q in it", got, want)
		}
	}
	before := w.writesLeft
	if w.run(5); w.writesLeft != before {
		t.Errorf("%d writes without a change", before-w.writesLeft)
	}
}

func TestStatusOfStuckDrain(t *testing.T) {
	w := installed(t)
	w.cfg.datanodes = 2
	drain := &metasrvpb.Procedure{Kind: metasrvpb.ProcedureKind_PROCEDURE_KIND_DRAIN_NODE, WaitingFor: "3 replicas, 1 under way", ExpectedEndMs: 1}
	drain.NodeId = w.nodes[lastDatanode].Peer.Id
	w.procedures = []*metasrvpb.Procedure{drain}
	w.run(2)
	w.wantStatus(datanodesKey, "is being drained; see: "+metactlInPod)
	drain.WaitingFor, drain.ExpectedEndMs = "2 replicas; the next one can't be moved: too few datanodes", 0
	w.round()
	w.wantStatus(datanodesKey, drain.WaitingFor)
}

func TestStatusOfLostMachine(t *testing.T) {
	for _, datanodes := range []int{3, 2} {
		w := installed(t)
		w.cfg.datanodes = datanodes
		w.until(func() bool { return w.replicas(datanodeSet) == datanodes })
		w.pods[lastDatanode].Spec.NodeName = "machine"
		w.terminate(w.pods[lastDatanode])
		w.round()
		w.wantStatus(datanodesKey, "is stopping")
		w.now = w.now.Add(time.Minute)
		w.round()
		w.wantStatus(datanodesKey, "kubectl delete node machine")
	}
}

// Each attempt is a record in the audit log.
func TestFailedStepBacksOff(t *testing.T) {
	w := installed(t)
	w.autoscale()
	w.settle()
	d, c, before := w.propose(kindRemove), w.controller(), w.writesLeft
	runFor := func(duration time.Duration) {
		for end := w.now.Add(duration); w.now.Before(end); w.tick() {
			c.round(t.Context())
		}
	}
	w.acceptErr = errors.New("not now")
	runFor(time.Hour)
	w.wantStatus(datanodesKey, "not now")
	if writes := before - w.writesLeft; writes > 70 {
		t.Errorf("%d writes in an hour", writes)
	}
	w.acceptErr = nil
	if runFor(time.Minute); d.State == admitted {
		t.Error("the step was not repeated")
	}
}
