package health

import (
	"fmt"

	"github.com/dustin/go-humanize"
)

// A member holds two states while it installs a snapshot. So a state may take maxStatePercent of
// the memory limit, which leaves a fifth for everything else. docs/performance.md has the
// measurements. The alerts in deploy/prometheus repeat these numbers.
const (
	maxStatePercent   = 40
	largeStatePercent = 30
	// fullHeapPercent is the share of the memory limit from which a live heap counts as full.
	fullHeapPercent = 75
	// nearQuotaPercent is the share of the quota from which the status has a notice.
	nearQuotaPercent = 80
)

const (
	cmdDeleteKeys = "metactl kv del PREFIX --prefix"
	cmdSetQuota   = "metactl config set state-quota "
)

// Memory describes the state and the memory of one member. All sizes are in bytes.
type Memory struct {
	Member string
	// State is the size of the state. Quota is its quota, or 0.
	State, Quota uint64
	// Limit is how much live data the member can hold. Live is how much it has held for a while.
	Limit, Live uint64
	// CanSetQuota is false until all members are upgraded.
	CanSetQuota bool
}

// MemberProblems returns the most urgent problem or notice about the member's memory, if any.
func (m Memory) MemberProblems() []Problem {
	var p Problem
	state, limit, maxState := humanize.IBytes(m.State), humanize.IBytes(m.Limit), percentOf(m.Limit, maxStatePercent)
	switch {
	case m.State >= maxState:
		p = degraded("state_too_large", "member %s may run out of memory: the state has %s, but its memory limit of %s is safe for only %s",
			m.Member, state, limit, humanize.IBytes(maxState))
	case m.State >= percentOf(m.Limit, largeStatePercent):
		p = notice("state_large", "the state has %s, and the memory limit of member %s, %s, is safe for %s",
			state, m.Member, limit, humanize.IBytes(maxState))
	case m.Live >= percentOf(m.Limit, fullHeapPercent):
		return []Problem{m.adviseMoreMemory(notice("memory_low", "member %s needs %s of its memory limit of %s", m.Member, humanize.IBytes(m.Live), limit))}
	case m.Quota > maxState:
		p = notice("quota_too_high", "the state quota of %s doesn't protect member %s: its memory limit of %s is safe for only %s",
			humanize.IBytes(m.Quota), m.Member, limit, humanize.IBytes(maxState))
		return []Problem{m.adviseMoreMemory(p.run("Lower the quota", setQuotaCommand(m.Limit/4)))}
	default:
		return nil
	}
	if m.CanSetQuota && (m.Quota == 0 || m.Quota > maxState) {
		// A third leaves some room at the first notice.
		p = p.run("Refuse new keys and tables beyond a safe size", setQuotaCommand(m.Limit/3))
	}
	return []Problem{m.adviseMoreMemory(p).run("Or drop unused tables, and delete unused keys", cmdDeleteKeys)}
}

func (m Memory) adviseMoreMemory(p Problem) Problem {
	return p.ofMember(m.Member).run("To allow more, raise the member's memory and any GOMEMLIMIT, and restart it on its machine", cmdRestartMember)
}

// QuotaProblems returns a problem if the state has reached its quota, and a notice before that.
func (m Memory) QuotaProblems() []Problem {
	if m.Quota == 0 || m.State < percentOf(m.Quota, nearQuotaPercent) {
		return nil
	}
	state, quota := humanize.IBytes(m.State), humanize.IBytes(m.Quota)
	p := notice("quota_near", "the state has %s. At its quota of %s, new keys and tables will be refused", state, quota)
	if m.State >= m.Quota {
		p = degraded("quota_exceeded", "new keys and tables are refused: the state has %s, and has reached its quota of %s", state, quota)
	}
	return []Problem{p.run("Delete unused keys", cmdDeleteKeys).
		run("Or drop unused tables. A retained table counts until it is purged", "metactl table purge NAME").
		run("If the members have enough memory, raise the quota", cmdSetQuota+"SIZE")}
}

func setQuotaCommand(bytes uint64) string {
	return fmt.Sprintf("%s%dMiB", cmdSetQuota, max(1, bytes>>20))
}

// percentOf divides first, so that the largest sizes don't overflow.
func percentOf(bytes, percent uint64) uint64 { return bytes / 100 * percent }
