package main

import (
	"testing"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// metasrv would return a policy that it has set back to auto.
func TestTurningAutoscalingOffEndsASetback(t *testing.T) {
	w := installed(t)
	w.autoscale()
	w.settle()
	w.policy = &metasrvpb.PolicySetting{Mode: modeAdvise, SetBack: true}
	w.cfg.minDatanodes, w.cfg.maxDatanodes = 0, 0
	if w.settle(); w.policy.SetBack || w.policy.Mode != modeAdvise {
		t.Errorf("the policy is %v", w.policy)
	}
}
