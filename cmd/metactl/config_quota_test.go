package main

import (
	"testing"

	"github.com/metasrv/metasrv/internal/health"
)

func TestRemediesForMemoryAreCommands(t *testing.T) {
	m := health.Memory{Member: "m1", State: 1 << 30, Quota: 1 << 30, Limit: 1 << 30, CanSetQuota: true}
	for _, p := range []health.Problem{m.MemberProblems()[0], m.QuotaProblems()[0]} {
		for _, step := range p.ToProto().GetSteps() {
			if err := checkRemedy(step.GetCommand()); err != nil {
				t.Errorf("%s: %v", step.GetCommand(), err)
			}
		}
	}
}
