package main

import "testing"

// reinstall replaces all objects but the claims, as helm uninstall and helm install do.
func (w *world) reinstall() {
	fresh := newFakeKubernetes()
	w.sets, w.pods, w.status = fresh.sets, fresh.pods, fresh.status
	w.tick()
}

func installedWithFive(t *testing.T) *world {
	w := newWorld(t)
	w.cfg.members, w.cfg.datanodes = 5, 5
	w.settle()
	w.run(3)
	return w
}

func TestReinstallWithFewerPods(t *testing.T) {
	for _, size := range []int{3, 1} {
		w := installedWithFive(t)
		w.cfg.members, w.cfg.datanodes = size, size
		w.reinstall()
		w.settle()
		w.wantSize(memberSet, size)
		w.wantSize(datanodeSet, size)
	}
}

func TestReinstallKeepsAdvisedDatanodes(t *testing.T) {
	w := installed(t)
	w.autoscale()
	w.settle()
	w.propose(kindAdd)
	w.settle()
	w.reinstall()
	w.settle()
	w.wantLosses()
	w.wantSize(datanodeSet, 4)
}

func TestRestoreStartsDatanodesNewerThanBackup(t *testing.T) {
	w := installedWithFive(t)
	for _, name := range []string{"x-datanodes-3", "x-datanodes-4"} {
		delete(w.nodes, name)
		delete(w.joined, w.claims[name].UID)
	}
	w.cfg.datanodes, w.quarantined = 3, true
	w.reinstall()
	w.run(30)
	w.wantLosses()
	w.wantSize(datanodeSet, 5)
}

func TestRestoreOfBackupOlderThanScaleIn(t *testing.T) {
	w := installed(t)
	n := w.nodes[lastDatanode]
	w.cfg.datanodes = 2
	w.settle()
	clear(w.removing)
	n.Drain, n.Replicas = undrained, 3
	w.nodes[lastDatanode], w.quarantined = n, true
	w.run(10)
	if !w.round() || w.replicas(datanodeSet) != 2 || n.Drain != undrained {
		t.Errorf("%d pods, the node is %v; status %q", w.replicas(datanodeSet), n.Drain, w.status.Data)
	}
}

// Such a volume may have the last state of another cluster.
func TestScaleInKeepsClaimOfUnknownMember(t *testing.T) {
	w := installedWithFive(t)
	delete(w.members, "x-4")
	w.cfg.members = 3
	w.settle()
	w.wantLosses("scale in x-4", "scale in x-3", "delete persistentvolumeclaims x-3")
}

// takeScaleOutBack goes from one member to three and back, and stops when pod 1 is the last one.
func takeScaleOutBack(t *testing.T) *world {
	w := newWorld(t)
	w.cfg.members = 1
	w.settle()
	w.cfg.members = 3
	w.run(1)
	w.cfg.members, w.unschedulable["x-1"] = 1, true
	w.run(1)
	w.wantLosses("scale in x-2")
	clear(w.unschedulable)
	return w
}

func TestJoiningMemberIsNotStopped(t *testing.T) {
	w := takeScaleOutBack(t)
	w.setRunning(w.pods["x-1"], false)
	w.round()
	w.round()
	w.wantLosses()
	w.settle()
	w.wantSize(memberSet, 1)
}

func TestQuorumReturnsAfterLateJoin(t *testing.T) {
	w := takeScaleOutBack(t)
	w.round()
	w.wantLosses("scale in x-1")
	w.setRunning(w.pods["x-1"], true)
	w.serve(memberSet, 1)
	w.tick()
	w.settle()
	w.wantSize(memberSet, 1)
}

func TestVoterAboveRetiredClaimReturns(t *testing.T) {
	w := installed(t)
	w.cfg.members = 1
	w.until(func() bool { return w.claims["x-1"].Annotations[retiredKey] != "" })
	w.createPod(w.sets[memberSet], "x-3") // as after kubectl scale, up and down
	w.serve(memberSet, 3)
	w.tick()
	w.settle()
	w.wantSize(memberSet, 1)
}
