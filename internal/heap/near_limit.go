package heap

import "runtime/metrics"

// NearLimit reports whether live memory exceeds three quarters of the memory limit. Callers should
// then postpone work that takes much memory. Without a limit, it returns false.
func NearLimit() bool {
	samples := []metrics.Sample{
		{Name: "/gc/gomemlimit:bytes"}, {Name: "/gc/heap/live:bytes"}, {Name: "/memory/classes/total:bytes"},
		{Name: "/memory/classes/heap/objects:bytes"}, {Name: "/memory/classes/heap/unused:bytes"},
		{Name: "/memory/classes/heap/free:bytes"}, {Name: "/memory/classes/heap/released:bytes"},
	}
	metrics.Read(samples)
	limit, live, beside := samples[0].Value.Uint64(), samples[1].Value.Uint64(), samples[2].Value.Uint64()
	for _, s := range samples[3:] {
		beside -= s.Value.Uint64() // what remains is stacks and runtime metadata
	}
	return live+beside > limit/4*3
}
