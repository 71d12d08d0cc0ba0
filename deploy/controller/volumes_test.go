package main

import (
	"errors"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

func (w *world) setVolumeSize(set, size string) { w.sets[set].Annotations[volumeSizeKey] = size }

// resize does the work of a driver that grows mounted volumes.
func (w *world) resize() {
	for _, claim := range w.claims {
		claim.Status.Capacity = claim.Spec.Resources.Requests.DeepCopy()
	}
}

func (w *world) wantRequests(set, size string) {
	w.t.Helper()
	for i := range w.replicas(set) {
		if got := w.claims[podName(set, i)].Spec.Resources.Requests.Storage().String(); got != size {
			w.t.Fatalf("the claim of %s requests %s, want %s", podName(set, i), got, size)
		}
	}
}

func TestVolumesGrowAndDatanodesRestartAfterwards(t *testing.T) {
	w := installed(t)
	w.setVolumeSize(memberSet, "15Gi")
	w.setVolumeSize(datanodeSet, "20Gi")
	w.run(10)
	w.wantRequests(memberSet, "15Gi")
	w.wantRequests(datanodeSet, "20Gi")
	w.wantStatus(datanodesKey, "the claim data-x-datanodes-0 has not grown to 20Gi yet; see: kubectl -n ns describe pvc data-x-datanodes-0")
	w.wantLosses()
	if w.round() {
		t.Error("the controller is ready before the volumes have grown")
	}
	w.resize()
	w.settle()
	w.run(50)
	w.wantLosses("evict x-datanodes-2", "evict x-datanodes-1", "evict x-datanodes-0")

	w.setVolumeSize(datanodeSet, "10Gi") // as after a rollback
	w.settle()
	w.wantRequests(datanodeSet, "20Gi")
}

func TestLaterPodsGetTheNewSize(t *testing.T) {
	w := installed(t)
	w.setVolumeSize(datanodeSet, "20Gi")
	w.run(5)
	w.resize()
	w.settle()
	w.growErr = errors.New("a new claim must not need to grow")
	w.cfg.datanodes = 5
	w.settle()
	w.wantRequests(datanodeSet, "20Gi")

	w.growErr = nil
	delete(w.claims, "x-datanodes-1") // the StatefulSet replaces a lost claim
	delete(w.pods, "x-datanodes-1")
	w.run(10)
	w.wantRequests(datanodeSet, "20Gi")
}

func TestRefusedGrowthStopsNoRollout(t *testing.T) {
	w := installed(t)
	w.growErr = errors.New("the storageclass must support resize")
	w.setVolumeSize(datanodeSet, "20Gi")
	w.upgrade(datanodeSet, "v2")
	c := w.controller()
	for range 100 {
		if settled, _ := c.round(t.Context()); settled {
			t.Fatal("the controller is ready")
		}
		w.tick()
	}
	w.wantSize(datanodeSet, 3)
	w.wantStatus(datanodesKey, "to 20Gi failed: the storageclass must support resize")
}

// After helm uninstall, a new install may have a larger size than the claims that it finds.
func TestSmallClaimsOfAnEarlierInstallDoNotBlockReadiness(t *testing.T) {
	w := installed(t)
	w.growErr = errors.New("the storageclass must support resize")
	w.sets[datanodeSet].Spec.VolumeClaimTemplates[0].Spec.Resources.Requests = storage("20Gi")
	w.setVolumeSize(datanodeSet, "20Gi")
	w.settle()
}

func TestPodRestartsOnceForAFileSystemThatGrowsOffline(t *testing.T) {
	w := installed(t)
	w.setVolumeSize(memberSet, "20Gi")
	w.run(5)
	w.claims["x-2"].Status.Conditions = []corev1.PersistentVolumeClaimCondition{
		{Type: corev1.PersistentVolumeClaimFileSystemResizePending, Status: corev1.ConditionTrue, LastTransitionTime: metav1.NewTime(w.now)},
	}
	w.run(5)
	w.wantLosses()
	w.now = w.now.Add(5 * time.Minute)
	w.run(200)
	w.wantLosses("evict x-2")
}

func TestRefusedGrowthDoesNotStarveAdvice(t *testing.T) {
	w := newWorld(t)
	w.cfg.datanodes = 5
	w.autoscale()
	w.settle()
	w.growErr = errors.New("the storageclass must support resize")
	w.setVolumeSize(datanodeSet, "20Gi")
	c := w.controller()
	d := w.propose(kindAdd)
	before := w.replicas(datanodeSet)
	for range 200 { // 5 claims with rounds of 15 s are like 30 claims with rounds of 2 s
		c.round(t.Context())
		w.tick()
		w.tick()
		w.tick()
	}
	if w.replicas(datanodeSet) == before {
		t.Errorf("the advice is still %v after 50 minutes; %d events", d.State, len(w.events))
	}
}
