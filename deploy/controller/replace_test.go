package main

import (
	"errors"
	"testing"

	"github.com/metasrv/metasrv/internal/devtools/suite"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

const faultyPod = "x-datanodes-1"

func advisedToReplace(t *testing.T) (*world, *metasrvpb.Decision) {
	w := installed(t)
	w.autoscale()
	w.settle()
	d := w.propose(kindReplace)
	d.FromNodeId = w.nodes[faultyPod].Peer.Id
	return w, d
}

func TestReplace(t *testing.T) {
	type node = *metasrvpb.Node
	for name, test := range map[string]struct {
		change func(*world, node)
		state  metasrvpb.DecisionState
		peak   int
		status string
	}{
		"slow":               {func(*world, node) {}, done, 4, statusReady},
		"dead":               {func(w *world, _ node) { w.damaged = w.claims[faultyPod].UID }, done, 4, statusReady},
		"broken disk":        {func(_ *world, n node) { n.Problem, n.Stat.UnlistedReplicas = "its disk fails", 3 }, done, 4, statusReady},
		"at the maximum":     {func(w *world, _ node) { w.cfg.maxDatanodes = 3 }, done, 3, statusReady},
		"no machine is free": {func(w *world, _ node) { w.unschedulable["x-datanodes-3"] = true }, done, 4, statusReady},
		"pod before claim":   {func(w *world, _ node) { w.staleClaims = true }, done, 4, statusReady},
		"fixed id":           {func(_ *world, n node) { n.Info.Labels = map[string]string{ordinalLabel: "1"} }, rejected, 3, statusReady},
		"dead, no report":    {func(w *world, n node) { w.damaged, n.Stat = w.claims[faultyPod].UID, nil }, rejected, 3, "is broken"},
		"group":              {func(_ *world, n node) { n.Info.Group = "g" }, rejected, 3, statusReady},
		"unknown pod":        {func(_ *world, n node) { n.Info.Labels = nil }, rejected, 3, "no node has the label"},
		"rollback folder":    {func(_ *world, n node) { n.Stat.Rollbacks = 1 }, running, 4, "still has rollback folders"},
		"quarantine":         {func(w *world, _ node) { w.quarantined = true }, running, 4, "during a quarantine"},
		"removal refused":    {func(w *world, _ node) { w.removeErr = errors.New("the only copy") }, running, 4, "the only copy"},
	} {
		t.Run(name, func(t *testing.T) {
			w, d := advisedToReplace(t)
			old, peak := w.claims[faultyPod].UID, 0
			test.change(w, w.nodes[faultyPod])
			for range 60 {
				w.run(1)
				peak = max(peak, w.replicas(datanodeSet))
			}
			w.wantStatus(datanodesKey, test.status)
			if isNew := w.claims[faultyPod].UID != old; d.State != test.state || peak != test.peak || isNew != (d.State == done) {
				t.Fatalf("the decision is %v, with up to %d pods; new claim: %t", d.State, peak, isNew)
			}
			if test.status == statusReady {
				w.wantSize(datanodeSet, 3)
			}
		})
	}
}

func TestReplaceIsInterruptedAfterEachWrite(t *testing.T) {
	suite.Simulation(t)
	for name, interrupt := range map[string]func(*world){
		"autoscaling off": func(w *world) { w.cfg.minDatanodes, w.cfg.maxDatanodes = 0, 0 },
		"decision ends":   func(w *world) { w.decisions[0].State = rejected },
		"undrain": func(w *world) {
			if n := w.nodes[faultyPod]; n != nil {
				n.Drain, n.Replicas, w.removing[n.Peer.Id] = undrained, 3, false
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			for rounds := range 40 {
				w, _ := advisedToReplace(t)
				for i := range rounds {
					w.writesLeft = 1 + i%2
					w.run(1)
				}
				w.writesLeft = -1
				interrupt(w)
				w.settle()
				w.wantSize(datanodeSet, 3)
			}
		})
	}
}

// A refusal would hold the next advice to add back for six hours.
func TestAddDuringReplaceIsFollowed(t *testing.T) {
	for rounds := range 40 {
		w, _ := advisedToReplace(t)
		w.run(rounds)
		add := w.propose(kindAdd)
		if w.settle(); add.State != done || w.replicas(datanodeSet) > int(add.Datanodes)+1 {
			t.Errorf("after %d rounds: the decision is %v, with %d pods", rounds, add.State, w.replicas(datanodeSet))
		}
	}
}

func TestRefusedStepDoesNotBlockOthers(t *testing.T) {
	w, _ := advisedToReplace(t)
	w.removeErr = errors.New("the only copy")
	w.run(20)
	add, c := w.propose(kindAdd), w.controller()
	w.upgrade(datanodeSet, "v2")
	for range 100 {
		c.round(t.Context())
		w.tick()
	}
	w.wantStatus(datanodesKey, "the only copy")
	if add.State != done || len(w.losses) != 4 {
		t.Errorf("the decision is %v; restarts: %q", add.State, w.losses)
	}
}
