package main

import (
	"testing"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// metasrv would return a policy that it has set back to auto, or has just done so.
func TestTurningAutoscalingOffEndsASetback(t *testing.T) {
	for _, policy := range []*metasrvpb.PolicySetting{{Mode: modeAdvise, SetBack: true}, {Mode: modeAuto, Reason: "metasrv tries again"}} {
		w := installed(t)
		w.autoscale()
		w.settle()
		w.policy = policy
		w.cfg.minDatanodes, w.cfg.maxDatanodes = 0, 0
		if w.settle(); w.policy.SetBack || w.policy.Mode != modeAdvise {
			t.Errorf("the policy is %v", w.policy)
		}
	}
}
