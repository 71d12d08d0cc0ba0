package health

import (
	"fmt"

	"github.com/dustin/go-humanize"
)

// A member holds two states while it installs a snapshot. So a state may take maxStatePercent of
// the memory limit, which leaves a fifth for everything else. raftfsm/DESIGN.md has the
// measurements. The alerts in deploy/prometheus repeat these numbers.
const (
	maxStatePercent   = 40
	largeStatePercent = 30
	// maxEstimatedPercent is the share of an estimated limit from which the state is a problem. Two
	// such states take that share of the machine's memory, without any garbage.
	maxEstimatedPercent = 70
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
	// LimitIsEstimate is true if Go has no memory limit, so that Limit is half of the memory.
	LimitIsEstimate bool
	// CanSetQuota is false until all members are upgraded.
	CanSetQuota bool
}

// MemberProblems returns the problems and notices about the member's memory.
func (m Memory) MemberProblems() (problems []Problem) {
	if m.State >= percentOf(m.Limit, largeStatePercent) {
		return []Problem{m.adviseQuotaAndMemory(m.largeState()).run("Or drop unused tables, and delete unused keys", cmdDeleteKeys)}
	}
	limit := humanize.IBytes(m.Limit)
	if m.Live >= percentOf(m.Limit, fullHeapPercent) {
		p := rowOf("memory_low").problem("member %s needs %s of its memory limit of %s", m.Member, humanize.IBytes(m.Live), limit)
		problems = append(problems, m.adviseMoreMemory(p))
	}
	if m.Quota > m.maxState() {
		p := rowOf("quota_too_high").problem("the state quota of %s doesn't protect member %s: its memory limit of %s is safe for only %s",
			humanize.IBytes(m.Quota), m.Member, limit, humanize.IBytes(m.maxState()))
		problems = append(problems, m.adviseQuotaAndMemory(p))
	}
	return problems
}

func (m Memory) maxState() uint64 { return percentOf(m.Limit, maxStatePercent) }

// largeState describes a state near or above the safe size. It returns a notice during a rolling
// upgrade, which continues only while the cluster is healthy.
func (m Memory) largeState() Problem {
	state, limit, safe := humanize.IBytes(m.State), humanize.IBytes(m.Limit), humanize.IBytes(m.maxState())
	if m.State < m.maxState() {
		return rowOf("state_large").problem("the state has %s, and the memory limit of member %s, %s, is safe for %s", state, m.Member, limit, safe)
	}
	const text = "member %s may run out of memory: the state has %s, but its memory limit of %s is safe for only %s"
	if !m.CanSetQuota || m.LimitIsEstimate && m.State < percentOf(m.Limit, maxEstimatedPercent) {
		return rowOf("state_large").problem(text, m.Member, state, limit, safe)
	}
	return rowOf("state_too_large").problem(text, m.Member, state, limit, safe)
}

// adviseQuotaAndMemory suggests a quota first, if a safe quota leaves the state space to grow.
func (m Memory) adviseQuotaAndMemory(p Problem) Problem {
	if !m.CanSetQuota || m.Quota != 0 && m.Quota <= max(m.State, m.maxState()) {
		return m.adviseMoreMemory(p)
	}
	if quota := max(m.Limit/4, (m.State+m.maxState())/2) / humanize.MiByte * humanize.MiByte; quota > m.State {
		return m.adviseMoreMemory(p.run("Refuse new keys and tables beyond a safe size", setQuotaCommand(quota)))
	}
	// A quota far below the state would also refuse locks and elections.
	return m.adviseMoreMemory(p).run("Until then, a quota can stop the growth. It refuses all new keys and tables at once", setQuotaCommand(m.State))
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
	p := rowOf("quota_near").problem("the state has %s. At its quota of %s, new keys and tables will be refused", state, quota)
	if m.State >= m.Quota {
		p = rowOf("quota_exceeded").problem("new keys and tables are refused: the state has %s, and has reached its quota of %s", state, quota)
	}
	return []Problem{p.inspect("Count the keys below a prefix", "metactl kv get PREFIX --prefix --count-only").
		run("Delete unused keys", cmdDeleteKeys).
		run("Or drop unused tables. A retained table counts until it is purged", "metactl table purge NAME").
		run("If the members have enough memory, raise the quota", cmdSetQuota+"SIZE")}
}

func setQuotaCommand(bytes uint64) string {
	return fmt.Sprintf("%s%dMiB", cmdSetQuota, max(1, bytes>>20))
}

// percentOf divides first, so that the largest sizes don't overflow.
func percentOf(bytes, percent uint64) uint64 { return bytes / 100 * percent }
