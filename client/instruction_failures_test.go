package client

import (
	"testing"
	"time"
)

// A repeated failure is logged once a minute. Another error, or another replica, is logged at once.
func TestRepeatedFailuresAreLoggedRarely(t *testing.T) {
	f := failureLogThrottle{}
	began := time.Now()
	for _, step := range []struct {
		after   time.Duration
		replica uint64
		text    string
		want    bool
	}{
		{0, 1, "the disk is full", true},
		{time.Second, 1, "the disk is full", false},
		{time.Second, 2, "the disk is full", true},
		{2 * time.Second, 1, "the file is damaged", true},
		{time.Minute, 1, "the file is damaged", false},
		{time.Minute + 2*time.Second, 1, "the file is damaged", true},
	} {
		if got := f.shouldLog(step.replica, step.text, began.Add(step.after)); got != step.want {
			t.Errorf("after %s, %q of replica %d is logged: %t, want %t", step.after, step.text, step.replica, got, step.want)
		}
	}
	if len(f.logged) != 1 {
		t.Errorf("%d failures are remembered after a minute, want 1", len(f.logged))
	}
}
