package main

import (
	"errors"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv/client/startup"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

const lastDatanode = "x-datanodes-2"

func TestPlanForDrainedDatanode(t *testing.T) {
	type node = *metasrvpb.Node
	const retires, keepsClaim = "retiring the claim data-" + lastDatanode, "scaling from 3 to 2 pods"
	for name, test := range map[string]struct {
		change func(*world, node)
		want   string
	}{
		"empty":             {func(*world, node) {}, retires},
		"undrained":         {func(_ *world, n node) { n.Drain = undrained }, "draining node"},
		"draining":          {func(_ *world, n node) { n.Drain = draining }, "is being drained"},
		"rollback folder":   {func(_ *world, n node) { n.Stat.Rollbacks = 1 }, "still has rollback folders"},
		"kept replica":      {func(_ *world, n node) { n.ReportedReplicas = 1 }, "still has replicas"},
		"unlisted replica":  {func(_ *world, n node) { n.Stat.UnlistedReplicas = 1 }, "still has replicas"},
		"broken disk":       {func(_ *world, n node) { n.Problem, n.ReportedReplicas = "its disk hangs", 1 }, keepsClaim},
		"no report":         {func(_ *world, n node) { n.Stat = nil }, "has not reported"},
		"down":              {func(_ *world, n node) { n.State = down }, keepsClaim},
		"no name":           {func(_ *world, n node) { n.Info.Labels = map[string]string{ordinalLabel: "2"} }, keepsClaim},
		"fixed id and name": {func(_ *world, n node) { delete(n.Info.Labels, startup.AutoIDLabel) }, keepsClaim},
		"group":             {func(_ *world, n node) { n.Info.Group = "g" }, keepsClaim},
		"needed by a group": {func(w *world, n node) { n.Info.Group, w.stopReasons = "g", []string{"no writer"} }, "the group g may need"},
		"no labels":         {func(_ *world, n node) { n.Info.Labels = nil }, "no node has the label name=x-datanodes-2"},
		"ambiguous":         {func(w *world, n node) { w.nodes["twin"] = proto.CloneOf(n) }, "all have the labels of pod"},
		"quarantine":        {func(w *world, _ node) { w.quarantined = true }, "during a quarantine"},
		"another cluster":   {func(w *world, _ node) { w.clusterID = 8 }, "cluster 8 responds, but the ConfigMap x-status expects cluster 7"},
		"generation lags":   {func(w *world, _ node) { w.sets[datanodeSet].Generation++ }, "has not seen the last change"},
		"another revision":  {func(w *world, _ node) { w.cfg.revision = "0" }, "is of another revision"},
		"crashes without labels": {func(w *world, n node) {
			n.Info.Labels = nil
			w.setCrashing(w.pods[lastDatanode])
		}, "no node has the label"},
		"undrained after the retirement": {func(w *world, n node) {
			w.round()
			n.Drain = undrained
		}, "keeping the claim"},
	} {
		t.Run(name, func(t *testing.T) {
			w := installed(t)
			w.cfg.datanodes = 2
			n := w.nodes[lastDatanode]
			n.Drain, n.Replicas, n.ReportedReplicas = drained, 0, 0
			test.change(w, n)
			if w.round() {
				t.Error("the controller is ready")
			}
			w.wantStatus(datanodesKey, test.want)
			w.wantStatus(clusterIDKey, "7")
			if retired := w.claims[lastDatanode].Annotations[retiredKey] != ""; retired != (test.want == retires) {
				t.Errorf("retired: %t", retired)
			}
		})
	}
}

func TestChangeOfMindAfterEachWrite(t *testing.T) {
	for _, fixedIDs := range []bool{false, true} {
		for rounds := range 60 {
			w := newWorld(t)
			w.fixedIDs, w.cfg.members, w.cfg.datanodes = fixedIDs, 5, 5
			w.settle()
			w.cfg.members, w.cfg.datanodes = 3, 3
			for i := range rounds {
				w.writesLeft = 1 + i%2
				w.run(1)
			}
			w.writesLeft, w.cfg.members, w.cfg.datanodes = -1, 5, 5
			w.settle()
			w.wantSize(memberSet, 5)
			w.wantSize(datanodeSet, 5)
		}
	}
}

func TestScaleInKeepsOnlyClaimsOfPendingPods(t *testing.T) {
	for _, set := range []string{memberSet, datanodeSet} {
		w := installed(t)
		size := map[string]*int{memberSet: &w.cfg.members, datanodeSet: &w.cfg.datanodes}[set]
		w.unschedulable[set+"-4"] = true
		*size = 5
		w.run(10)
		*size = 3
		w.settle()
		w.wantLosses("scale in "+set+"-4", "scale in "+set+"-3", "delete persistentvolumeclaims "+set+"-3")
	}
}

func TestDrainOfOperatorStays(t *testing.T) {
	w := installed(t)
	w.nodes[lastDatanode].Drain = draining
	w.cfg.datanodes = 2
	w.run(2)
	w.cfg.datanodes = 3
	w.run(10)
	if got := w.nodes[lastDatanode].Drain; got != drained {
		t.Errorf("the node is %v", got)
	}
}

func TestManualScaleInIsUndone(t *testing.T) {
	w := installed(t)
	w.cfg.members, w.cfg.datanodes = 1, 2
	w.scale(memberSet, 1)
	w.scale(datanodeSet, 2)
	delete(w.sets[datanodeSet].Annotations, replicasKey) // as after a new install on old claims
	w.tick()
	w.until(func() bool { return w.replicas(memberSet) == 3 })
	w.until(func() bool { return w.replicas(datanodeSet) == 3 })
	w.settle()
	w.wantSize(memberSet, 1)
	w.wantSize(datanodeSet, 2)
}

func TestRestoreKeyNeedsExpectedCluster(t *testing.T) {
	w := installed(t)
	w.cfg.restoreKey, w.quarantined = "restored", true
	for _, w.clusterID = range []uint64{8, 7} {
		ready := w.round()
		if _, set := w.status.Data["restored"]; set != (w.clusterID == 7) || ready != set {
			t.Errorf("cluster %d: key set %t, ready %t", w.clusterID, set, ready)
		}
	}
}

func TestSettledControllerWritesNothing(t *testing.T) {
	w := installed(t)
	w.autoscale()
	w.settle()
	before := w.writesLeft
	if w.run(5); w.writesLeft != before {
		t.Errorf("%d writes", before-w.writesLeft)
	}
}

func TestPlanForAdvice(t *testing.T) {
	type decision = *metasrvpb.Decision
	turnOff := func(w *world, _ decision) {
		w.run(4)
		w.cfg.minDatanodes, w.cfg.maxDatanodes = 0, 0
	}
	for name, test := range map[string]struct {
		kind   metasrvpb.DecisionKind
		change func(*world, decision)
		state  metasrvpb.DecisionState
		size   int
	}{
		"add":                {kindAdd, func(*world, decision) {}, done, 4},
		"remove":             {kindRemove, func(*world, decision) {}, done, 2},
		"replace":            {kindReplace, func(*world, decision) {}, done, 3},
		"another first size": {kindAdd, func(w *world, _ decision) { w.cfg.datanodes = 6 }, done, 4},
		"for another size":   {kindAdd, func(_ *world, d decision) { d.Datanodes = 5 }, rejected, 3},
		"at the maximum":     {kindAdd, func(w *world, _ decision) { w.cfg.maxDatanodes = 3 }, rejected, 3},
		"at the minimum":     {kindRemove, func(w *world, _ decision) { w.cfg.minDatanodes = 3 }, rejected, 3},
		"not the last pod":   {kindRemove, func(w *world, d decision) { d.FromNodeId = w.nodes["x-datanodes-1"].Peer.Id }, rejected, 3},
		"acceptance refused": {kindRemove, func(w *world, _ decision) { w.acceptErr = errors.New("not now") }, admitted, 3},
		"paused":             {kindAdd, func(w *world, _ decision) { w.pause = &metasrvpb.SchedulerPause{} }, proposed, 3},
		"pause is over":      {kindAdd, func(w *world, _ decision) { w.pause = &metasrvpb.SchedulerPause{DurationMs: 1} }, done, 4},
		"set back":           {kindAdd, func(w *world, _ decision) { w.policy = &metasrvpb.PolicySetting{Mode: modeAdvise, SetBack: true} }, proposed, 3},
		"off during add":     {kindAdd, turnOff, rejected, 3},
		"off during remove":  {kindRemove, turnOff, rejected, 3},
		"add during remove": {kindRemove, func(w *world, _ decision) {
			w.run(4)
			w.propose(kindAdd)
		}, rejected, 4},
	} {
		t.Run(name, func(t *testing.T) {
			w := installed(t)
			w.autoscale()
			w.settle()
			d := w.propose(test.kind)
			test.change(w, d)
			w.run(40)
			w.wantSize(datanodeSet, test.size)
			if d.State != test.state || !w.round() {
				t.Errorf("the decision is %v, want %v; status %q", d.State, test.state, w.status.Data)
			}
		})
	}
}
