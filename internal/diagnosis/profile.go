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

// WriteStacks writes a text dump of all goroutines, with identical stacks merged. The
// stop-the-world pause is short, regardless of the number of goroutines.
func WriteStacks(w io.Writer) error { return pprof.Lookup("goroutine").WriteTo(w, 1) }

// WriteProfile writes the named runtime profile, such as "heap", in pprof format.
func WriteProfile(w io.Writer, name string) error {
	p := pprof.Lookup(name)
	if p == nil {
		return fmt.Errorf("Go has no profile %s", name) //nolint:staticcheck // a name
	}
	return p.WriteTo(w, 0)
}

// mutexProfileFraction samples 1 in 10 mutex contention events. Recording all events would slow
// down the process.
const mutexProfileFraction = 10

// Profiles holds the profiles recorded over one period, in pprof format.
type Profiles struct {
	// CPU is the CPU profile.
	CPU []byte
	// Mutex is the mutex contention profile.
	Mutex []byte
}

// RecordProfiles records CPU and mutex profiles for the given duration, or until ctx is done. It
// fails if another CPU profile is running.
func RecordProfiles(ctx context.Context, duration time.Duration) (Profiles, error) {
	var cpu, mutex bytes.Buffer
	if err := pprof.StartCPUProfile(&cpu); err != nil {
		return Profiles{}, err
	}
	before := runtime.SetMutexProfileFraction(-1)
	if before == 0 {
		runtime.SetMutexProfileFraction(mutexProfileFraction)
	}
	timer := time.NewTimer(duration)
	defer timer.Stop()
	select {
	case <-timer.C:
	case <-ctx.Done():
	}
	runtime.SetMutexProfileFraction(before)
	pprof.StopCPUProfile()
	err := WriteProfile(&mutex, "mutex")
	return Profiles{CPU: cpu.Bytes(), Mutex: mutex.Bytes()}, err
}

// BlockProfileEnabled reports whether the block profile contains samples. metasrv never enables
// that profile, but a program that embeds the server may.
func BlockProfileEnabled() bool { return pprof.Lookup("block").Count() > 0 }
