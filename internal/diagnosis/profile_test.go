package diagnosis

import (
	"bytes"
	"context"
	"runtime"
	"strings"
	"testing"
	"time"
)

// Profiles for "go tool pprof" are compressed with gzip.
var compressed = []byte{0x1f, 0x8b}

func TestWatch(t *testing.T) {
	before := runtime.SetMutexProfileFraction(-1)
	ctx, cancel := context.WithCancel(t.Context())
	type result struct {
		Profiles
		err error
	}
	ended := make(chan result, 1)
	go func() {
		w, err := RecordProfiles(ctx, time.Hour)
		ended <- result{w, err}
	}()
	for runtime.SetMutexProfileFraction(-1) != mutexProfileFraction {
		runtime.Gosched()
	}
	if _, err := RecordProfiles(ctx, 0); err == nil || !strings.Contains(err.Error(), "already in use") {
		t.Errorf("two CPU profiles at a time succeed (error: %v)", err)
	}
	cancel()
	got := <-ended
	if got.err != nil || !bytes.HasPrefix(got.CPU, compressed) || !bytes.HasPrefix(got.Mutex, compressed) {
		t.Errorf("the profiles have %d and %d bytes, and the error %v", len(got.CPU), len(got.Mutex), got.err)
	}
	if after := runtime.SetMutexProfileFraction(-1); after != before {
		t.Errorf("afterwards, one contention in %d is recorded, before one in %d", after, before)
	}
}

func TestLook(t *testing.T) {
	s := ReadSystemInfo(t.TempDir(), "/missing")
	if s.CPUs == 0 || s.MemoryBytes == 0 || s.Go != runtime.Version() {
		t.Errorf("the facts are %+v", s)
	}
	if s.Disks[0].TotalBytes == 0 || s.Disks[0].FreeBytes == 0 || s.Disks[1].Error == "" {
		t.Errorf("the disks are %+v", s.Disks)
	}
}
