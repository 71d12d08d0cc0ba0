package heap

import "runtime/metrics"

// Short reports whether the process needs more than three quarters of its memory limit, without
// its garbage. Callers should then put off work that takes much memory. Without a limit, memory
// is never short.
func Short() bool {
	samples := []metrics.Sample{
		{Name: "/gc/gomemlimit:bytes"}, {Name: "/gc/heap/live:bytes"}, {Name: "/memory/classes/total:bytes"},
		{Name: "/memory/classes/heap/objects:bytes"}, {Name: "/memory/classes/heap/unused:bytes"},
		{Name: "/memory/classes/heap/free:bytes"}, {Name: "/memory/classes/heap/released:bytes"},
	}
	metrics.Read(samples)
	limit, live, beside := samples[0].Value.Uint64(), samples[1].Value.Uint64(), samples[2].Value.Uint64()
	for _, s := range samples[3:] {
		beside -= s.Value.Uint64() // leaves stacks, and the data of the runtime
	}
	return live+beside > limit/4*3
}
