// Package nodefault gives a datanode process faults that don't stop its heartbeats. The chaos run
// draws them, and the test of this package measures how long each one stops writes.
package nodefault

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/examples/tsdb/internal/local"
	"github.com/metasrv/metasrv/internal/links"
)

// Target is a running datanode of the example database or of examples/kv.
type Target struct {
	*local.Datanode
	// Name, Peers and Frontends name the processes in Links.
	Links            *links.ProxyNetwork
	Name             string
	Peers, Frontends []string
	// Region is the region whose files fail, or 0 for any.
	Region metasrv.RegionID
	// Restart starts the next process. ExpectCrash is called before a process may crash.
	Restart, ExpectCrash func()
}

// Fault is one kind of fault.
type Fault struct {
	Name string
	// Kind is the kind of the health problem that names it.
	Kind string
	// Inject causes the fault, which lasts until undo is called.
	Inject      func(Target) (undo func() error, err error)
	needsStrace bool
}

// All returns the faults that this machine can inject. Most need strace, and the right to attach
// it.
func All() []Fault {
	_, err := exec.LookPath("strace")
	scope, _ := os.ReadFile("/proc/sys/kernel/yama/ptrace_scope") // missing if nothing restricts ptrace
	canTrace := err == nil && (os.Geteuid() == 0 || len(scope) == 0 || scope[0] == '0')
	return slices.DeleteFunc([]Fault{
		{"disk hangs", "storage_hangs", delaySyncs("1000s"), true},
		{"slow disk", "storage_slow", delaySyncs("1s"), true},
		{"region files fail", "storage_fails", inRegionFile("pwrite64", "error=EIO"), true},
		{"region files hang", "storage_hangs", inRegionFile("fsync,fdatasync", "delay_exit=1000s"), true},
		{"crash at each write", "node_crash_loop", crashAtEachWrite, true},
		{"folder vanishes", "storage_fails", moveFolder, false},
		{"port drops packets", "node_unreachable", closePort, false},
		{"leader cut from peers", "node_cut_off", cutFromPeers, false},
	}, func(f Fault) bool { return f.needsStrace && !canTrace })
}

// trace has strace tamper with system calls of the process: on the given files, or else on all.
func (t Target) trace(calls, action string, files ...string) (undo func() error, err error) {
	args := []string{"-f", "-o", os.DevNull, "-e", "trace=" + calls, "-e", "inject=" + calls + ":" + action, "-p", fmt.Sprint(t.Process.PID())}
	for _, file := range files {
		args = append(args, "-P", file)
	}
	tracer, err := local.Start(filepath.Dir(t.Dir), "strace-"+t.Name, "strace", nil, args...)
	if err != nil {
		return nil, err
	}
	for !strings.Contains(tracer.Output(), "attached") && !t.Process.Exited() {
		if tracer.Exited() && !strings.Contains(tracer.Output(), "attached") {
			return nil, tracer.CheckRunning()
		}
		time.Sleep(10 * time.Millisecond)
	}
	return func() error {
		_ = tracer.Stop() // strace ends with the signal, after it has detached
		return nil
	}, nil
}

func delaySyncs(delay string) func(Target) (func() error, error) {
	return func(t Target) (func() error, error) { return t.trace("fsync,fdatasync", "delay_exit="+delay) }
}

// logFiles returns the files that get the writes of a region, or of all regions for 0. It returns
// nil, which trace takes for all files, if the regions share one log, as in examples/kv. That log
// begins a new file after each failure and each start.
func (t Target) logFiles(region metasrv.RegionID) ([]string, error) {
	if _, err := os.Stat(filepath.Join(t.Dir, "log")); err == nil {
		return nil, nil
	}
	prefix := filepath.Join(t.Dir, "region-")
	if region != 0 {
		prefix += fmt.Sprintf("%d-%d-", region.Table(), region.Number())
	}
	files, _ := filepath.Glob(prefix + "*.db") // fails only for a malformed pattern
	if len(files) == 0 {
		return nil, ErrNoReplica
	}
	for i := range files {
		files[i] += "-wal"
	}
	return files, nil
}

// ErrNoReplica means that a fault needs a replica that the datanode doesn't have.
var ErrNoReplica = errors.New("the datanode has no such replica")

func inRegionFile(calls, action string) func(Target) (func() error, error) {
	return func(t Target) (func() error, error) {
		files, err := t.logFiles(t.Region)
		if err != nil {
			return nil, err
		}
		return t.trace(calls, action, files[:min(1, len(files))]...)
	}
}

// crashAtEachWrite kills the process when it writes to a replica, and restarts it after 0.5 s.
func crashAtEachWrite(t Target) (func() error, error) {
	files, err := t.logFiles(0)
	if err != nil {
		return nil, err
	}
	arm := func() (func() error, error) {
		t.ExpectCrash()
		return t.trace("pwrite64", "signal=KILL", files...)
	}
	disarm, err := arm()
	if err != nil {
		return nil, err
	}
	ctx, stop := context.WithCancel(context.Background())
	var supervisor errgroup.Group
	supervisor.Go(func() (err error) {
		for err == nil {
			select {
			case <-t.Process.Done():
				time.Sleep(500 * time.Millisecond)
			case <-ctx.Done():
			}
			err = disarm()
			t.Process.Kill()
			t.Restart()
			if err != nil || ctx.Err() != nil {
				break
			}
			disarm, err = arm()
		}
		return err
	})
	return func() error {
		stop()
		return supervisor.Wait()
	}, nil
}

// moveFolder takes the data folder away. Open files keep working, as after a lazy unmount.
func moveFolder(t Target) (func() error, error) {
	away := t.Dir + ".away"
	return func() error { return errors.Join(os.RemoveAll(t.Dir), os.Rename(away, t.Dir)) }, os.Rename(t.Dir, away)
}

func closePort(t Target) (func() error, error) {
	return t.pauseCalls(slices.Concat(t.Peers, t.Frontends), []string{t.Name}), nil
}

func cutFromPeers(t Target) (func() error, error) {
	return t.pauseCalls([]string{t.Name}, t.Peers), nil
}

func (t Target) pauseCalls(callers, callees []string) (undo func() error) {
	each := func(change func(caller, callee string)) {
		for _, caller := range callers {
			for _, callee := range callees {
				change(caller, callee)
			}
		}
	}
	each(t.Links.PauseCalls)
	return func() error {
		each(t.Links.ResumeCalls)
		return nil
	}
}
