package startup

import (
	"errors"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/metasrv/metasrv"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

func TestFlagsWinOverTheEnvironment(t *testing.T) {
	t.Setenv(EnvName, "pod")
	t.Setenv(EnvLabels, "ordinal=2, zone=,rack=env,disk=env,")
	for name, want := range map[string]string{"": "pod", "flag": "flag"} {
		o, err := Options{Name: name, Labels: Labels{"rack": "flag"}}.WithEnvironment(map[string]string{"rack": "code", "disk": "code"})
		if err != nil || o.Name != want || o.Labels.String() != "disk=code,name="+want+",ordinal=2,rack=flag" {
			t.Errorf("got %+v, %v", o, err)
		}
	}
	for _, bad := range []string{"zone", "=a", "zone=\xff"} {
		t.Setenv(EnvLabels, bad)
		if _, err := (Options{}).WithEnvironment(nil); !errors.Is(err, metasrv.ErrInvalidArgument) {
			t.Errorf("%q: %v", bad, err)
		}
	}
}

func TestAdvertiseAddr(t *testing.T) {
	for _, c := range []struct{ addr, env, want string }{
		{"0.0.0.0:1", "", "0.0.0.0:1"},
		{"0.0.0.0:1", "[10.1.2.3]:4001", "10.1.2.3:4001"},
		{"[::]:1", "[fd00::1]:4001", "[fd00::1]:4001"},
		{"", "[db-0.db]:4001", "db-0.db:4001"},
		{"flag:1", "env:2", "flag:1"},
		{"", "fd00::1:4001", ""},
		{"", "[]:4001", ""},
		{"", "db:0", ""},
	} {
		t.Setenv(EnvAdvertiseAddr, c.env)
		if got, err := AdvertiseAddr(c.addr); got != c.want || errors.Is(err, metasrv.ErrInvalidArgument) != (c.want == "") {
			t.Errorf("%+v: got %q, %v", c, got, err)
		}
	}
}

func TestOnlySomeWaitsAreBounded(t *testing.T) {
	old := status.Error(codes.Unimplemented, "unknown method")
	for name, c := range map[string]struct {
		response            *metasrvpb.CheckCatchUpResponse
		err                 error
		registered, bounded bool
	}{
		"down":               {err: status.Error(codes.Unavailable, "connection refused"), bounded: true},
		"no leader":          {err: metasrv.ErrNotLeader, bounded: true},
		"old leader":         {err: old, registered: true, bounded: true},
		"old leader refuses": {err: old},
		"wrong token":        {err: status.Error(codes.Unauthenticated, "unknown token")},
		"wrong certificate":  {err: status.Error(codes.Unavailable, "remote error: tls: bad certificate")},
		"behind":             {response: &metasrvpb.CheckCatchUpResponse{Reason: "behind"}},
		"possible repair":    {response: &metasrvpb.CheckCatchUpResponse{Reason: "lost", Tentative: true}, bounded: true},
	} {
		var w catchUpWait
		early := w.judge(time.Time{}.Add(time.Second), c.registered, c.response, c.err)
		if late := w.judge(time.Time{}.Add(time.Minute), c.registered, c.response, c.err); early.ready || late.ready != c.bounded {
			t.Errorf("%s: first %v, then %v", name, early, late)
		}
	}
}

func TestStartingNodeIsLiveButNotReady(t *testing.T) {
	for path, want := range map[string]int{"/livez": http.StatusOK, "/readyz": http.StatusServiceUnavailable, "/": http.StatusNotFound} {
		response := httptest.NewRecorder()
		if new(Probe).ServeHTTP(response, httptest.NewRequest(http.MethodGet, path, nil)); response.Code != want {
			t.Errorf("%s: %d %s", path, response.Code, response.Body)
		}
	}
}
