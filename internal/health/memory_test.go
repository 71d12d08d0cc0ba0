package health

import (
	"slices"
	"strings"
	"testing"
)

func TestMemoryProblems(t *testing.T) {
	for name, c := range map[string]struct {
		state, quota, live uint64 // in MiB, of a limit of 1,000
		oldMembers         bool
		estimate           bool
		kind, command      string
		degrades           bool
	}{
		"small":                {state: 299, live: 749},
		"large":                {state: 300, kind: "state_large", command: cmdSetQuota + "350MiB"},
		"large, with a quota":  {state: 300, quota: 400, kind: "state_large", command: cmdRestartMember},
		"too large":            {state: 400, live: 900, kind: "state_too_large", command: cmdRestartMember, degrades: true},
		"with a useless quota": {state: 400, quota: 900, kind: "state_too_large", command: cmdRestartMember, degrades: true},
		"during an upgrade":    {state: 400, oldMembers: true, kind: "state_large", command: cmdRestartMember},
		"nearly too large":     {state: 380, kind: "state_large", command: cmdSetQuota + "390MiB"},
		"no space to grow":     {state: 399, kind: "state_large", command: cmdRestartMember},
		"estimated limit":      {state: 699, estimate: true, kind: "state_large", command: cmdRestartMember},
		"full machine":         {state: 700, estimate: true, kind: "state_too_large", command: cmdRestartMember, degrades: true},
		"high quota, in use":   {state: 290, quota: 900, kind: "quota_too_high", command: cmdSetQuota + "345MiB"},
		"many regions":         {state: 150, live: 750, kind: "memory_low", command: cmdRestartMember},
		"quota too high":       {quota: 401, kind: "quota_too_high", command: cmdSetQuota + "250MiB"},
		"below the quota":      {state: 79, quota: 100},
		"near the quota":       {state: 80, quota: 100, kind: "quota_near", command: cmdDeleteKeys},
		"at the quota":         {state: 100, quota: 100, kind: "quota_exceeded", command: cmdDeleteKeys, degrades: true},
	} {
		m := Memory{Member: "m1", State: c.state << 20, Quota: c.quota << 20, Live: c.live << 20, Limit: 1000 << 20, CanSetQuota: !c.oldMembers}
		m.LimitIsEstimate = c.estimate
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

func TestMemoryAdvice(t *testing.T) {
	for m, want := range map[Memory][]string{
		{Live: 800 << 20, Quota: 900 << 20}: {"needs 800 MiB", "doesn't protect"},
		{State: 600 << 20}:                  {"refuses all new keys and tables at once: " + cmdSetQuota + "600MiB"},
	} {
		m.Limit, m.CanSetQuota = 1000<<20, true
		if got := Texts(m.MemberProblems()); !slices.EqualFunc(got, want, strings.Contains) {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
