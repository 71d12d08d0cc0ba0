package resources

import (
	"io/fs"
	"math"
	"path"
	"slices"
	"strconv"
	"strings"
)

// folder is a folder with files of the kernel. What can't be read counts as empty or 0.
type folder struct {
	root fs.FS
	path string
}

func (f folder) read(file string) string {
	data, _ := fs.ReadFile(f.root, strings.TrimPrefix(path.Join(f.path, file), "/"))
	return string(data)
}

// number returns the number that is word i of a file.
func (f folder) number(file string, i int) float64 { return numberAt(strings.Fields(f.read(file)), i) }

// sum adds the values of keys in a file whose lines have a key and a number.
func (f folder) sum(file string, keys ...string) (sum float64) {
	for line := range strings.Lines(f.read(file)) {
		if words := strings.Fields(line); len(words) > 0 && slices.Contains(keys, words[0]) {
			sum += numberAt(words, 1)
		}
	}
	return sum
}

// numberAt returns words[i] as a number. It returns 0 for "max" and "-1", which mean no limit.
func numberAt(words []string, i int) float64 {
	if i >= len(words) {
		return 0
	}
	n, _ := strconv.ParseUint(words[i], 10, 64)
	return float64(n)
}

// cgroup is the control group of this process for one controller.
type cgroup struct {
	// name is the path within the hierarchy.
	name string
	// folders has the group's folder, and then the folders of its visible ancestors. It is empty if
	// the group is not mounted.
	folders []folder
}

// findCgroup returns the cgroup v1 for controller, or else the cgroup v2. self is /proc/self.
func findCgroup(self folder, controller string) cgroup {
	name, fsType := cgroupName(self, controller)
	g := cgroup{name: name}
	unescape := strings.NewReplacer(`\040`, " ", `\134`, `\`).Replace // names of systemd units have backslashes
	for line := range strings.Lines(self.read("mountinfo")) {
		before, after, _ := strings.Cut(line, " - ")
		mount, source := strings.Fields(before), strings.Fields(after)
		if len(mount) < 5 || len(source) < 3 || source[0] != fsType || fsType == "cgroup" && !lists(source[2], controller) {
			continue
		}
		// A container has only its own part of the hierarchy mounted.
		below, isMounted := strings.CutPrefix(name+"/", strings.TrimSuffix(unescape(mount[3]), "/")+"/")
		if !isMounted || strings.HasPrefix(below, "../") {
			continue
		}
		g.folders = nil // a later mount may hide an earlier one
		for dir := path.Clean("/" + below); ; dir = path.Dir(dir) {
			g.folders = append(g.folders, folder{self.root, path.Join(unescape(mount[4]), dir)})
			if dir == "/" {
				break
			}
		}
	}
	return g
}

// cgroupName returns the name of the cgroup for controller, and the type of its file system.
func cgroupName(self folder, controller string) (name, fsType string) {
	for line := range strings.Lines(self.read("cgroup")) {
		switch fields := strings.SplitN(strings.TrimSpace(line), ":", 3); {
		case len(fields) < 3:
		case lists(fields[1], controller):
			return fields[2], "cgroup"
		case fields[1] == "":
			name, fsType = fields[2], "cgroup2"
		}
	}
	return name, fsType
}

func lists(commaSeparated, word string) bool {
	return slices.Contains(strings.Split(commaSeparated, ","), word)
}

// lowestLimit returns the lowest positive limit of the group and its ancestors, or +Inf.
func (g cgroup) lowestLimit(limitsOf func(folder) []float64) float64 {
	lowest := math.Inf(1)
	for _, f := range g.folders {
		for _, limit := range limitsOf(f) {
			if limit > 0 { // false for NaN
				lowest = min(lowest, limit)
			}
		}
	}
	return lowest
}

// The following functions read the files of v2 and of v1. A group has only one kind.

func coreLimits(f folder) []float64 {
	return []float64{
		f.number("cpu.max", 0) / f.number("cpu.max", 1),
		f.number("cpu.cfs_quota_us", 0) / f.number("cpu.cfs_period_us", 0),
	}
}

func memoryLimits(f folder) []float64 {
	return []float64{
		f.number("memory.max", 0), f.number("memory.high", 0),
		f.number("memory.limit_in_bytes", 0), f.sum("memory.stat", "hierarchical_memory_limit"),
	}
}

func (f folder) cgroupCPUSeconds() float64 {
	return max(f.sum("cpu.stat", "usage_usec")/1e6, f.number("cpuacct.usage", 0)/1e9)
}

// cgroupMemoryUsed leaves out the page cache, which the kernel reclaims when it needs memory.
func (f folder) cgroupMemoryUsed() float64 {
	return max(f.sum("memory.stat", "anon", "shmem"), f.sum("memory.stat", "total_rss", "total_shmem"))
}
