package sim

import (
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/internal/devtools/seed"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm"
	"github.com/metasrv/metasrv/raftfsm/logstore"
)

// withoutFaults returns a schedule without random faults, for tests that make their own.
func withoutFaults(initialMembers, machines int) schedule {
	s := schedule{
		initialMembers: initialMembers, disks: make([]diskTimes, machines), retention: logstore.DefaultRetention(),
		leader: -1, logStore: logstore.Bolt, sessionTTL: raftfsm.DefaultSessionTTL,
	}
	for range machines {
		s.timing = append(s.timing, raftfsm.DefaultTiming())
	}
	return s
}

// inCluster runs a test with a cluster in simulated time.
func inCluster(t *testing.T, s schedule, test func(t *testing.T, c *cluster)) {
	t.Helper()
	s.seed = seed.ForSingleRun(t)
	defer startWatchdog(s.seed, realLimit).Stop()
	dir := filepath.Join(root, t.Name())
	defer func() { _ = os.RemoveAll(dir) }()
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(s.idle)
		c := newCluster(t, s, dir)
		defer func() {
			c.end()
			for _, problem := range c.problems {
				t.Error(problem)
			}
		}()
		test(t, c)
	})
}

// put writes a key, and tries again until the write succeeds.
func put(t *testing.T, c *client.Client, key string) {
	t.Helper()
	for {
		_, err := c.Store().Put(t.Context(), &metasrvpb.PutRequest{Key: []byte(key), Value: []byte("v")})
		if err == nil {
			return
		}
		t.Log("put:", err)
	}
}
