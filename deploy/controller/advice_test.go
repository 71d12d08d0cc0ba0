package main

import (
	"testing"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// The set has 3 pods, of which one is in zone c. Its maximum is 6.
func TestAdviceForSeveralDatanodes(t *testing.T) {
	type needs = []*metasrvpb.PoolNeed
	cold := &metasrvpb.PoolNeed{Count: 2, Labels: map[string]string{"tier": "cold"}}
	for name, test := range map[string]struct {
		needs needs
		state metasrvpb.DecisionState
		size  int
	}{
		"two":                {needs{{Count: 2}}, done, 5},
		"beyond the maximum": {needs{{Count: 9}}, done, 6},
		"a zone of the set":  {needs{{Count: 2, Zone: "c"}}, done, 5},
		"another zone":       {needs{{Count: 2, Zone: "d"}}, rejected, 3},
		"another tier":       {needs{cold}, rejected, 3},
		"a label of one pod": {needs{{Count: 1, Labels: map[string]string{ordinalLabel: "0"}}}, rejected, 3},
		"one of two pools":   {needs{cold, {Count: 1, Zone: "c"}}, done, 4},
	} {
		t.Run(name, func(t *testing.T) {
			w := installed(t)
			w.autoscale()
			w.settle()
			w.nodes[lastDatanode].Info.Labels["zone"] = "c"
			d := w.propose(kindAdd)
			d.NeededPools = test.needs
			for i := range 40 {
				w.writesLeft = 1 + i%2 // the controller crashes after that
				w.run(1)
				if size := w.replicas(datanodeSet); size != 3 && size != test.size {
					t.Fatalf("the set has %d pods on its way to %d", size, test.size)
				}
			}
			w.writesLeft = -1
			w.settle()
			w.wantSize(datanodeSet, test.size)
			if d.State != test.state {
				t.Errorf("the decision is %v, want %v", d.State, test.state)
			}
		})
	}
}
