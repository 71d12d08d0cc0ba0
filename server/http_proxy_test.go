package server

import (
	"context"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"syscall"
	"testing"
	"testing/synctest"

	"google.golang.org/grpc"

	"github.com/metasrv/metasrv/certs/certstest"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
)

func TestFollowerForwardsTheHealthStatus(t *testing.T) {
	t.Parallel()
	members := startThree(t, authOn(t), func(c *Config) { c.HTTPProbesOnly = true })
	eventually(t, "all members respond with the same status", func() bool {
		bodies := map[string]bool{}
		for _, m := range members {
			code, reader := httpCallerOf(t, m).with("Authorization", "Bearer "+testBootstrap).open("GET /v1/health")
			if code != http.StatusOK {
				return false
			}
			body, _ := io.ReadAll(reader)
			bodies[string(body)] = true
		}
		return len(bodies) == 1
	})
	httpCallerOf(t, followerOf(members)).want("GET /v1/health", 401)
}

func TestHealthStatusWithAnUnreachableLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := startMember(t, inMemory, func(c *Config) {
			c.DialMember = func(context.Context, string) (net.Conn, error) { return nil, syscall.ECONNREFUSED }
		})
		m.node.follow(&storagepb.MemberRecord{Id: "m2", GrpcAddr: "127.0.0.1:2", HttpAddr: "127.0.0.1:4"})
		c := httpCallerOf(t, m.Server)
		c.want("GET /v1/health", 307, "127.0.0.1:4/v1/health")
		c.with("X-Forwarded-For", "192.0.2.1").want("GET /v1/health", 503, `"kind":"unreachable_leader"`, "connection refused")
	})
}

func TestHealthStatusOfALeaderWithoutGetHealth(t *testing.T) {
	m := startMember(t)
	m.node.follow(&storagepb.MemberRecord{Id: "m2", GrpcAddr: certstest.Serve(t, grpc.NewServer()), HttpAddr: "127.0.0.1:4"})
	httpCallerOf(t, m.Server).with("X-Forwarded-For", "192.0.2.1").want("GET /v1/health", 307, "127.0.0.1:4/v1/health")
}

func TestRedirectsStayBelowTheProxysPath(t *testing.T) {
	member := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: startLeader(t).HTTPAddr()})
	proxy := httptest.NewServer(http.StripPrefix("/metasrv", member))
	defer proxy.Close()
	for path, want := range map[string]string{"/": "/ui/", "/ui": "/ui/", "/ui//nodes": "/ui/nodes", "//v1/health": "/v1/health"} {
		r, err := proxy.Client().Get(proxy.URL + "/metasrv" + path)
		if err != nil {
			t.Fatal(err)
		}
		r.Body.Close()
		if r.StatusCode != http.StatusOK || r.Request.URL.Path != "/metasrv"+want {
			t.Errorf("%s leads to %s: %s", path, r.Request.URL, r.Status)
		}
	}
}
