package monitor

import (
	"context"
	"slices"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/metasrv/metasrv/config"
	"github.com/metasrv/metasrv/internal/health"
	"github.com/metasrv/metasrv/internal/heap"
	"github.com/metasrv/metasrv/raftfsm/machine"
	"github.com/metasrv/metasrv/raftfsm/state"
	"github.com/metasrv/metasrv/scheduler/control"
)

const (
	memoryCheckInterval = 3 * time.Second
	// liveHeapWindow is how long the live heap must stay high to count. It exceeds the two minutes
	// between the collections of an idle process, so that a burst of writes doesn't count.
	liveHeapWindow = 150 * time.Second
)

// memory returns the current size of the state, and the memory of this member.
func (m *Monitor) memory() health.Memory { return m.memoryAt(m.member.View()) }

func (m *Monitor) memoryAt(view state.View) health.Memory {
	limit, isEstimate := m.MemoryLimit()
	return health.Memory{
		Member:          m.member.ID(),
		State:           machine.SizeOf(view),
		Quota:           config.StateQuota(view),
		Limit:           limit,
		LimitIsEstimate: isEstimate,
		Live:            m.liveHeap.Load(),
		CanSetQuota:     view.ClusterVersion() >= config.StateQuotaMinVersion,
	}
}

func memoryProblems(s *snapshot) []health.Problem { return s.memory.MemberProblems() }

func quotaProblems(s *snapshot) []health.Problem { return s.memory.QuotaProblems() }

// WatchMemory samples the live heap until ctx is done. It logs when a problem of the memory or the
// quota begins, so that the log of a killed member has the cause.
func (m *Monitor) WatchMemory(ctx context.Context) {
	var samples [liveHeapWindow / memoryCheckInterval]uint64
	var logged []health.Problem
	for i := 0; ; i++ {
		samples[i%len(samples)] = heap.LiveBytes()
		m.liveHeap.Store(slices.Min(samples[:]))
		memory := m.memory()
		problems := append(memory.MemberProblems(), memory.QuotaProblems()...)
		for _, p := range problems {
			if !slices.ContainsFunc(logged, func(known health.Problem) bool { return known.Kind() == p.Kind() }) {
				m.member.Log().Warn(p.String(), "kind", p.Kind())
			}
		}
		if len(logged) > 0 && len(problems) == 0 {
			m.member.Log().Info("the state has enough memory and quota again", "state_bytes", memory.State)
		}
		logged = problems
		if !control.Pause(ctx, memoryCheckInterval) {
			return
		}
	}
}

func (m *Monitor) registerMemoryMetrics(r prometheus.Registerer) {
	gauge := func(name, help string, value func() uint64) {
		r.MustRegister(prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: name, Help: help}, func() float64 { return float64(value()) }))
	}
	gauge("metasrv_state_bytes", "Size of the state in memory, as the quota counts it.", func() uint64 { return m.memory().State })
	gauge("metasrv_state_quota_bytes", "The setting state-quota, or 0 if there is none.", func() uint64 { return m.memory().Quota })
	gauge("metasrv_memory_limit_bytes", "Go's memory limit, or without one half of the memory of the machine.", func() uint64 { return m.memory().Limit })
	gauge("metasrv_memory_live_bytes", "Size of the heap after the last garbage collection.", heap.LiveBytes)
}
