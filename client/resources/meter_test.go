package resources

import (
	"math"
	"testing"
	"testing/fstest"
	"testing/synctest"
	"time"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

type files map[string]string

func (f files) writeTo(root fstest.MapFS) {
	for name, text := range f {
		root[name] = &fstest.MapFile{Data: []byte(text + "\n")}
	}
}

// The machine has 2 cores and 102,400 bytes. The process uses 0.1 cores and 1,024 bytes.
func TestMeter(t *testing.T) {
	const (
		groups, mounts = "proc/self/cgroup", "proc/self/mountinfo"
		mountV2        = "1 0 0:1 / /cg rw shared:4 - cgroup2 cgroup2 rw"
	)
	for name, test := range map[string]struct {
		atStart, after10s files
		cores, usage      float64
		memory, used      uint64
	}{
		"no cgroup": {cores: 2, usage: 0.05, memory: 102400, used: 1024},
		"v2, idle pod with half a core": {
			files{
				groups: "0::/", mounts: mountV2, "cg/cpu.max": "50000 100000", "cg/cpu.stat": "usage_usec 7000000",
				"cg/memory.max": "8000", "cg/memory.high": "max", "cg/memory.stat": "anon 2000\nfile 6000\nshmem 100",
			},
			files{"cg/cpu.stat": "usage_usec 7050000"}, 0.5, 0.01, 8000, 2100,
		},
		"v2, no limits": {
			files{groups: "0::/", mounts: mountV2, "cg/cpu.max": "max 100000", "cg/memory.max": "max", "cg/memory.stat": "anon 9000"},
			files{"cg/cpu.stat": "usage_usec 20000000"}, 2, 0.05, 102400, 1024,
		},
		"v2, limits above the machine": {
			files{groups: "0::/", mounts: mountV2, "cg/cpu.max": "800000 100000", "cg/memory.max": "999999"}, nil, 2, 0.05, 102400, 1024,
		},
		"v2, unit in a slice with lower limits": {
			files{
				groups: "0::/db.slice/a.service", mounts: mountV2, "cg/db.slice/cpu.max": "150000 100000", "cg/db.slice/memory.high": "5000",
				"cg/db.slice/a.service/cpu.max": "180000 100000", "cg/db.slice/a.service/memory.max": "7000", "cg/db.slice/a.service/memory.stat": "anon 300",
			},
			files{"cg/db.slice/a.service/cpu.stat": "usage_usec 7500000"}, 1.5, 0.5, 5000, 300,
		},
		"v2, burst, and memory counted only in the parent": {
			files{groups: "0::/a", mounts: mountV2, "cg/cpu.max": "10000 100000", "cg/memory.max": "8000"},
			files{"cg/a/cpu.stat": "usage_usec 3000000"}, 0.1, 1, 8000, 1024,
		},
		"v2, group outside of the namespace": {
			files{groups: "0::/../other", mounts: mountV2, "cg/cpu.max": "50000 100000"}, nil, 2, 0.05, 102400, 1024,
		},
		"v1, container in a pod with a memory limit": {
			files{
				groups:                 "0::/\n3:cpuset:/\n2:cpu,cpuacct:/pod\\x2d1/c\n1:memory:/pod/c",
				mounts:                 mountV2 + "\n2 0 0:2 /pod\\134x2d1/c /cpu ro - cgroup cgroup rw,cpu,cpuacct\n3 0 0:3 /pod/c /mem ro - cgroup cgroup rw,memory",
				"cpu/cpu.cfs_quota_us": "50000", "cpu/cpu.cfs_period_us": "100000", "mem/memory.limit_in_bytes": "9223372036854771712",
				"mem/memory.stat": "shmem 10\nhierarchical_memory_limit 4000\ntotal_cache 3000\ntotal_rss 500\ntotal_shmem 10",
			},
			files{"cpu/cpuacct.usage": "2500000000"}, 0.5, 0.5, 4000, 510,
		},
		"v1, nested, and cpuacct counts the whole machine": {
			files{
				groups: "2:cpuacct:/\n1:cpu:/a/b", mounts: "1 0 0:1 / /cpu rw - cgroup cgroup rw,cpu\n2 0 0:2 / /acct rw - cgroup cgroup rw,cpuacct",
				"cpu/a/cpu.cfs_quota_us": "25000", "cpu/a/cpu.cfs_period_us": "100000", "cpu/a/b/cpu.cfs_quota_us": "-1", "cpu/a/b/cpu.cfs_period_us": "100000",
			},
			files{"acct/cpuacct.usage": "20000000000"}, 0.25, 0.4, 102400, 1024,
		},
		"malformed files": {
			files{groups: "x\n0::/", mounts: "x - y\n" + mountV2, "cg/cpu.max": "50000", "cg/memory.max": "much"}, nil, 2, 0.05, 102400, 1024,
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				root := fstest.MapFS{}
				files{"proc/meminfo": "MemTotal: 100 kB", "proc/self/status": "RssAnon:\t1 kB\nRssFile:\t50 kB"}.writeTo(root)
				test.atStart.writeTo(root)
				m := newMeter(root, 2)
				if c := m.Capacity(); c.Cores() != test.cores || c.GetMemoryBytes() != test.memory {
					t.Errorf("capacity %v, want %g cores and %d bytes", c, test.cores, test.memory)
				}
				time.Sleep(10 * time.Second)
				files{"proc/self/stat": "7 (a) b) S 1 7 7 0 -1 0 0 0 0 0 60 40 0 0"}.writeTo(root)
				test.after10s.writeTo(root)
				for range 2 { // a heartbeat that follows at once has the same sample
					stat := &metasrvpb.NodeStat{}
					m.FillNodeStat(stat)
					if math.Abs(stat.GetCpuUsage()-test.usage) > 1e-9 || stat.GetMemoryUsedBytes() != test.used {
						t.Errorf("stat %v, want a usage of %g and %d bytes", stat, test.usage, test.used)
					}
					time.Sleep(time.Millisecond)
				}
			})
		})
	}
}
