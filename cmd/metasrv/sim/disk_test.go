package sim

import (
	"errors"
	"io/fs"
	"math/rand/v2"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/metasrv/metasrv/raftfsm/logstore"
)

// diskTimes has the usual times of calls to a disk. The zero value is a disk that takes no time.
type diskTimes struct {
	// write is the longest time of a write.
	write time.Duration
	// firstOfTerm is the longest additional time for the first entry of a new metasrv leader. The
	// shortest is half of that.
	firstOfTerm time.Duration
	// read is the longest time for reading an entry for another member.
	read time.Duration
}

// disk is the disk of one machine.
type disk struct {
	usual diskTimes
	// slow says that each sync takes from minSync to maxSync.
	slow atomic.Bool

	mu     sync.Mutex
	random *rand.Rand
	// full has, for each kind of call, how many more calls find no space.
	full map[logstore.CallKind]int
}

const (
	minSync = 100 * time.Millisecond
	maxSync = 2 * time.Second
)

func newDisk(seed, machine uint64, usual diskTimes) *disk {
	return &disk{
		usual: usual, random: rand.New(rand.NewPCG(seed, 100+machine)),
		full: map[logstore.CallKind]int{},
	}
}

// write waits before and after it writes. So a member that crashes in between has a write that it
// has not acknowledged.
func (d *disk) write(do func() error) error {
	shortest, limit := time.Duration(0), d.usual.write
	if d.slow.Load() {
		shortest, limit = minSync, maxSync
	}
	if limit == 0 {
		return do()
	}
	total := shortest + d.upTo(limit-shortest)
	before := d.upTo(total)
	time.Sleep(before)
	err := do()
	time.Sleep(total - before)
	return err
}

// call makes a call to the log, or refuses it if there is no space.
func (d *disk) call(call logstore.Call, do func() error) error {
	switch {
	case call.Kind == logstore.ReadEntry:
		// Only reads for other members may take time. Raft holds a mutex during other reads, and
		// simulated time stands still while a goroutine waits for a mutex.
		if d.usual.read > 0 && calledBy("setNewLogs") {
			time.Sleep(d.upTo(d.usual.read))
		}
		err := do()
		if err != nil && calledBy("processLogs") { // otherwise raft panics, which ends the whole simulation
			return errors.New("raft executes an entry that the log does not have: " + err.Error())
		}
		return err
	case d.refuses(call.Kind):
		return &fs.PathError{Op: "write", Path: "the log", Err: syscall.ENOSPC}
	case call.Kind == logstore.WriteNoop && d.usual.firstOfTerm > 0 && calledBy("dispatchLogs"):
		time.Sleep(d.usual.firstOfTerm/2 + d.upTo(d.usual.firstOfTerm/2))
	}
	return do()
}

// refuse sets how many of the next calls of each kind find no space.
func (d *disk) refuse(times int, calls ...logstore.CallKind) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, call := range calls {
		d.full[call] = times
	}
}

func (d *disk) refuses(call logstore.CallKind) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.full[call] == 0 {
		return false
	}
	d.full[call]--
	return true
}

// upTo returns a random time between 0 and limit.
func (d *disk) upTo(limit time.Duration) time.Duration {
	d.mu.Lock()
	defer d.mu.Unlock()
	return time.Duration(d.random.Int64N(int64(limit) + 1))
}

// calledBy reports whether a method of raft.Raft is on the call stack.
func calledBy(method string) bool {
	var callers [32]uintptr
	frames := runtime.CallersFrames(callers[:runtime.Callers(3, callers[:])])
	for {
		frame, more := frames.Next()
		if strings.HasSuffix(frame.Function, "(*Raft)."+method) {
			return true
		}
		if !more {
			return false
		}
	}
}
