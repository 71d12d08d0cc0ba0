package diagnosis

import (
	"math"
	"os"
	"runtime"
	"runtime/debug"
	"strings"
	"syscall"
	"time"

	"github.com/KimMachineGun/automemlimit/memlimit"
)

// SystemInfo describes this process and its host.
type SystemInfo struct {
	Time     time.Time `json:"time"`
	Hostname string    `json:"hostname"`
	PID      int       `json:"pid"`
	// Go is the Go toolchain version. Build holds the module version, VCS information and build
	// flags.
	Go    string            `json:"go"`
	Build map[string]string `json:"build"`
	OS    string            `json:"os"`
	Arch  string            `json:"arch"`

	// CPUs is the number of CPUs in the affinity mask. GoMaxProcs is GOMAXPROCS.
	CPUs       int `json:"cpus"`
	GoMaxProcs int `json:"gomaxprocs"`
	Goroutines int `json:"goroutines"`

	// MemoryBytes is the host's memory, MemoryLimitBytes the cgroup limit, and GoMemoryLimitBytes
	// the GOMEMLIMIT. Each is 0 if unknown or unlimited.
	MemoryBytes        uint64 `json:"memoryBytes"`
	MemoryLimitBytes   uint64 `json:"memoryLimitBytes"`
	GoMemoryLimitBytes uint64 `json:"goMemoryLimitBytes"`

	// Environment contains only Go runtime variables such as GOGC, because other variables may
	// contain secrets.
	Environment map[string]string `json:"environment"`
	Disks       []DiskUsage       `json:"disks"`
}

// DiskUsage is the total and free space of the file system that contains Folder.
type DiskUsage struct {
	Folder     string `json:"folder"`
	TotalBytes uint64 `json:"totalBytes,omitempty"`
	FreeBytes  uint64 `json:"freeBytes,omitempty"`
	Error      string `json:"error,omitempty"`
}

// ReadSystemInfo collects information about this process, its host, and the disk space of the given
// folders.
func ReadSystemInfo(folders ...string) SystemInfo {
	s := SystemInfo{
		Time: time.Now().UTC(), PID: os.Getpid(), Go: runtime.Version(), Build: map[string]string{}, OS: runtime.GOOS, Arch: runtime.GOARCH,
		CPUs: runtime.NumCPU(), GoMaxProcs: runtime.GOMAXPROCS(0), Goroutines: runtime.NumGoroutine(),
		Environment: map[string]string{},
	}
	s.Hostname, _ = os.Hostname()
	s.MemoryBytes, _ = memlimit.FromSystem()
	if limit, err := memlimit.FromCgroup(); err == nil && limit < math.MaxInt64 {
		s.MemoryLimitBytes = limit
	}
	if limit := debug.SetMemoryLimit(-1); limit < math.MaxInt64 {
		s.GoMemoryLimitBytes = uint64(limit)
	}
	if info, ok := debug.ReadBuildInfo(); ok {
		s.Build["version"] = info.Main.Version
		for _, setting := range info.Settings {
			if strings.HasPrefix(setting.Key, "vcs") || setting.Key == "-tags" || setting.Key == "-race" {
				s.Build[setting.Key] = setting.Value
			}
		}
	}
	for _, name := range []string{"GOGC", "GOMEMLIMIT", "GOMAXPROCS", "GODEBUG", "GOTRACEBACK"} {
		if value, set := os.LookupEnv(name); set {
			s.Environment[name] = value
		}
	}
	for _, folder := range folders {
		s.Disks = append(s.Disks, readDiskUsage(folder))
	}
	return s
}

func readDiskUsage(folder string) DiskUsage {
	var st syscall.Statfs_t
	if err := syscall.Statfs(folder, &st); err != nil {
		return DiskUsage{Folder: folder, Error: err.Error()}
	}
	block := uint64(st.Bsize)
	return DiskUsage{Folder: folder, TotalBytes: st.Blocks * block, FreeBytes: st.Bavail * block}
}
