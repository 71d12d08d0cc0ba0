package shared_test

import (
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"

	"github.com/metasrv/metasrv/client/datanode/shared"
	"github.com/metasrv/metasrv/internal/devtools/storetest"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/memnet"
)

// startOnStore starts a script whose node uses store.
func startOnStore(t *testing.T, store shared.Store) *script {
	t.Helper()
	s := &script{t: t, engine: &engine{}, next: &metasrvpb.HeartbeatResponse{}, stats: map[uint64]*metasrvpb.RegionStat{}}
	var network memnet.Net
	listener, err := network.Host(memberHost).Listen(memberHost + ":1")
	must(t, err)
	server := grpc.NewServer()
	metasrvpb.RegisterHeartbeatServer(server, s)
	go func() { _ = server.Serve(listener) }()
	t.Cleanup(server.Stop)
	s.node = startNode(t, &network, 1, shared.Config{Store: store}, s.engine)
	return s
}

// reportAfter returns the node's health report after the time d and a few heartbeats.
func (s *script) reportAfter(d time.Duration) (report *metasrvpb.HealthReport) {
	time.Sleep(d)
	settle()
	s.locked(func() { report = s.health })
	return report
}

func firstReport(t *testing.T, store shared.Store) *metasrvpb.HealthReport {
	t.Helper()
	return startOnStore(t, store).reportAfter(0)
}

func TestProbeTimeIncludesFailedAttempts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var failures atomic.Int64
		s := startOnStore(t, storetest.Intercept(&storetest.Memory{}, func(_ context.Context, call storetest.Call) error {
			time.Sleep(10 * time.Millisecond)
			if failures.Add(-1) >= 0 {
				return errSlowDown
			}
			return call.Do()
		}))
		expect := func(after time.Duration, wantUs uint64) {
			t.Helper()
			if got := s.reportAfter(after).GetSharedStoreProbeUs(); got != wantUs {
				t.Errorf("the probes take %d µs, want %d", got, wantUs)
			}
		}
		expect(0, 0)
		expect(5*time.Second, 20_000)
		failures.Store(1)
		expect(15*time.Second, 530_000)
		expect(15*time.Second, 20_000)
	})
}

func TestFailingDeletionsOfProbesAreReported(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var denied atomic.Bool
		store := &storetest.Memory{}
		s := startOnStore(t, storetest.Intercept(store, func(_ context.Context, call storetest.Call) error {
			if call.Op == storetest.Delete && denied.Load() {
				return errors.New("access denied")
			}
			return call.Do()
		}))
		denied.Store(true)
		expectText(t, s.reportAfter(20*time.Second).GetSharedStoreUpkeepError(), "")
		report := s.reportAfter(30 * time.Second)
		expectText(t, report.GetSharedStoreUpkeepError(), "delete a probe: access denied")
		expectText(t, report.GetSharedStoreError(), "")
		if left := store.Keys("probes/"); len(left) != 1 {
			t.Errorf("the probes %q are left, want one", left)
		}
		denied.Store(false)
		expectText(t, s.reportAfter(5*time.Second).GetSharedStoreUpkeepError(), "")
		if left := store.Keys("probes/"); len(left) > 0 {
			t.Errorf("the probes %q are left", left)
		}
	})
}

func TestHangingDeletionIsNoStoreError(t *testing.T) {
	runScript(t, func(t *testing.T, s *script) {
		s.gate.Hold(func(call storetest.Call) bool {
			return call.Op == storetest.Delete && strings.HasPrefix(call.Key, "probes/")
		})
		for range 12 {
			expectText(t, s.reportAfter(time.Second).GetSharedStoreError(), "")
		}
	})
}

func TestFailingUpkeepIsReported(t *testing.T) {
	tooLarge := errors.New("too large")
	failProbes := func(s *script) {
		s.gate.Hold(func(call storetest.Call) bool { return call.Op == storetest.Get })
		time.Sleep(11 * time.Second)
		s.gate.Release()
	}
	for name, test := range map[string]struct {
		events func(s *script, info shared.RegionInfo)
		want   string
	}{
		"a failure": {func(_ *script, info shared.RegionInfo) { info.ReportUpkeep(tooLarge) }, "region 1024/0: too large"},
		"a later success": {func(_ *script, info shared.RegionInfo) {
			info.ReportUpkeep(tooLarge)
			info.ReportUpkeep(nil)
		}, ""},
		"no further attempt": {func(_ *script, info shared.RegionInfo) {
			info.ReportUpkeep(tooLarge)
			time.Sleep(5 * time.Minute)
		}, ""},
		"the region leaves": {func(s *script, info shared.RegionInfo) {
			info.ReportUpkeep(tooLarge)
			s.drop(config(0, 1))
		}, ""},
		"a failure in an outage": {func(s *script, info shared.RegionInfo) {
			failProbes(s)
			info.ReportUpkeep(tooLarge)
		}, ""},
		"a second failure": {func(s *script, info shared.RegionInfo) {
			failProbes(s)
			info.ReportUpkeep(tooLarge)
			info.ReportUpkeep(tooLarge)
		}, "too large"},
		"no owner": {func(*script, shared.RegionInfo) { shared.RegionInfo{}.ReportUpkeep(tooLarge) }, ""},
	} {
		t.Run(name, func(t *testing.T) {
			runScript(t, func(t *testing.T, s *script) {
				expectText(t, s.open(config(0, 1)), "")
				var info shared.RegionInfo
				must(t, s.write(config(0, 1), func(_ context.Context, r *region) { info = r.RegionInfo }))
				test.events(s, info)
				expectText(t, s.reportAfter(0).GetSharedStoreUpkeepError(), test.want)
			})
		})
	}
}
