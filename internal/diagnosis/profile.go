package diagnosis

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"runtime"
	"runtime/pprof"
	"time"
)

// Stacks writes the stacks of all goroutines as text. Equal stacks are counted. The process is
// stopped only for a moment, whatever the number of goroutines is.
func Stacks(w io.Writer) error { return pprof.Lookup("goroutine").WriteTo(w, 1) }

// Profile writes one of Go's profiles, such as heap, for "go tool pprof".
func Profile(w io.Writer, name string) error {
	p := pprof.Lookup(name)
	if p == nil {
		return fmt.Errorf("Go has no profile %s", name) //nolint:staticcheck // a name
	}
	return p.WriteTo(w, 0)
}

// mutexProfileFraction is n if one of n contention events is recorded. Recording all events would
// slow down the process.
const mutexProfileFraction = 10

// Profiles has the profiles of a time span, for "go tool pprof".
type Profiles struct {
	// CPU says where the CPU time went.
	CPU []byte
	// Mutex says where goroutines waited for locks.
	Mutex []byte
}

// Watch profiles the process until the time has passed or ctx ends. It returns an error if another
// CPU profile is running.
func Watch(ctx context.Context, long time.Duration) (Profiles, error) {
	var cpu, mutex bytes.Buffer
	if err := pprof.StartCPUProfile(&cpu); err != nil {
		return Profiles{}, err
	}
	before := runtime.SetMutexProfileFraction(-1)
	if before == 0 {
		runtime.SetMutexProfileFraction(mutexProfileFraction)
	}
	timer := time.NewTimer(long)
	defer timer.Stop()
	select {
	case <-timer.C:
	case <-ctx.Done():
	}
	runtime.SetMutexProfileFraction(before)
	pprof.StopCPUProfile()
	err := Profile(&mutex, "mutex")
	return Profiles{CPU: cpu.Bytes(), Mutex: mutex.Bytes()}, err
}

// Blocks reports whether block profiling is on. Only a program that embeds a member turns it on.
func Blocks() bool { return pprof.Lookup("block").Count() > 0 }
