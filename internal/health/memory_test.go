package health

import (
	"slices"
	"testing"
)

func TestMemoryProblems(t *testing.T) {
	const setThird, setQuarter = "metactl config set state-quota 333MiB", "metactl config set state-quota 250MiB"
	for name, c := range map[string]struct {
		state, quota, live uint64 // in MiB, of a limit of 1,000
		oldMembers         bool
		kind, command      string
		degrades           bool
	}{
		"small":                {state: 299, live: 749},
		"large":                {state: 300, kind: "state_large", command: setThird},
		"large, with a quota":  {state: 300, quota: 400, kind: "state_large", command: cmdRestartMember},
		"too large":            {state: 400, live: 900, kind: "state_too_large", command: setThird, degrades: true},
		"with a useless quota": {state: 400, quota: 900, kind: "state_too_large", command: setThird, degrades: true},
		"during an upgrade":    {state: 400, oldMembers: true, kind: "state_too_large", command: cmdRestartMember, degrades: true},
		"many regions":         {state: 150, live: 750, kind: "memory_low", command: cmdRestartMember},
		"quota too high":       {quota: 401, kind: "quota_too_high", command: setQuarter},
		"below the quota":      {state: 79, quota: 100},
		"near the quota":       {state: 80, quota: 100, kind: "quota_near", command: cmdDeleteKeys},
		"at the quota":         {state: 100, quota: 100, kind: "quota_exceeded", command: cmdDeleteKeys, degrades: true},
	} {
		m := Memory{Member: "m1", State: c.state << 20, Quota: c.quota << 20, Live: c.live << 20, Limit: 1000 << 20, CanSetQuota: !c.oldMembers}
		all := slices.Concat(m.MemberProblems(), m.QuotaProblems())
		var p Problem
		if len(all) > 0 {
			p = all[0]
		}
		if len(all) > 1 || p.kind != c.kind || p.command != c.command || (p.severity == severityDegraded) != c.degrades {
			t.Errorf("%s: %v", name, ToProtos(all))
		}
	}
}
