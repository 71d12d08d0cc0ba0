package server

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/metasrv/metasrv/config"
	"github.com/metasrv/metasrv/heartbeat"
)

// Leases may have become longer after the backup. No other node may get the regions of a silent
// datanode before such a lease has ended.
func TestRestoredClusterWaitsForLeasesThatItDoesNotKnow(t *testing.T) {
	t.Parallel()
	before := startReal(t, testConfig(t))
	backup := filepath.Join(t.TempDir(), "backup.snap")
	file, err := os.Create(backup)
	if err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(before.Node().Snapshot().Write(file), file.Close()); err != nil {
		t.Fatal(err)
	}
	for _, longest := range []time.Duration{config.MaxLease, 10 * time.Minute} {
		cfg := testConfig(t)
		cfg.RaftAddr = freeAddr(t)
		cfg.LongestLease = longest
		if _, err := Restore(&cfg, backup); err != nil {
			t.Fatal(err)
		}
		began := time.Now()
		end := startReal(t, cfg).member.Term().Tracker.LeaseEnd(1)
		if end.Sub(began) < heartbeat.LeaseWithMargin(longest) || time.Until(end) > longest*21/20 {
			t.Errorf("the datanode may hold a lease for %s; want a little more than %s", time.Until(end), longest)
		}
	}
	cfg := testConfig(t)
	cfg.LongestLease = 2 * config.MaxLease
	if _, err := Restore(&cfg, backup); err == nil || !strings.Contains(err.Error(), "--longest-lease") {
		t.Errorf("a longer lease than there can be: %v", err)
	}
}
