package server

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"

	"github.com/metasrv/metasrv/certs"
	"github.com/metasrv/metasrv/certs/certstest"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm"
	"github.com/metasrv/metasrv/raftfsm/memnet"
	"github.com/metasrv/metasrv/server/internal/admit"
)

// onNetwork puts a member on its own host, whose address ends with the digit of its id.
func onNetwork(network *memnet.Net) func(*Config) {
	ipOf := func(id string) string { return "10.0.0." + id[len(id)-1:] }
	return func(c *Config) {
		ip := ipOf(c.NodeID)
		host := network.Host(ip)
		c.GRPCAddr, c.RaftAddr, c.HTTPAddr, c.Insecure = ip+":1", ip+":2", ip+":3", true
		c.Network, c.Listen, c.DialMember = host, host.Listen, host.Dial
		c.InitialCluster = slices.Clone(c.InitialCluster)
		for i, s := range c.InitialCluster {
			c.InitialCluster[i].RaftAddr = ipOf(s.ID) + ":2"
		}
	}
}

func (c httpCaller) from(host *memnet.Host) httpCaller {
	c.transport = c.transport.Clone()
	c.transport.DialContext = func(ctx context.Context, _, addr string) (net.Conn, error) { return host.Dial(ctx, addr) }
	return c
}

func followerOf(members []*Server) *Server {
	return members[slices.IndexFunc(members, func(s *Server) bool { return s.member.RequireLeader() != nil })]
}

func TestHTTPRefusesForeignPages(t *testing.T) {
	c := httpCallerOf(t, startLeader(t, func(c *Config) { c.HTTPAllowedHosts = []string{"Meta.example"} }).Server)
	for _, header := range [][]string{
		{"Origin", "http://other.example"}, {"Origin", "null"}, {"Origin", "http://127.0.0.1:1"},
		{"Sec-Fetch-Site", "same-site", "Sec-Fetch-Dest", "document"},
	} {
		for _, request := range []string{"POST /v1/scheduler/pause", "DELETE /v1/kv/k", "POST /ui/actions/pause", "POST /ui/login"} {
			c.with(header...).want(request, 403, "other web pages")
		}
	}
	for _, request := range []string{"GET /v1/nodes", "GET /openapi.json", "GET /ui/"} {
		c.with("Sec-Fetch-Site", "cross-site", "Sec-Fetch-Dest", "image").want(request, 403)
		c.with("Sec-Fetch-Site", "cross-site", "Sec-Fetch-Dest", "document").want(request, 200)
		for _, host := range []string{"other.example", "localhost.other.example", "127.0.0.1.other.example:3004"} {
			c.with("Host", host).want(request, 403, "--http-allowed-hosts")
		}
		for _, host := range []string{"meta.example.:8080", "localhost", "[::1]:3004"} {
			c.with("Host", host, "X-Forwarded-For", "127.0.0.1").want(request, 200)
		}
		for _, proxied := range [][]string{{"Host", "192.0.2.1"}, {"X-Forwarded-For", "127.0.0.1, 192.0.2.1"}, {"Forwarded", `For="[2001:db8::1]:80"`}} {
			c.with(proxied...).want(request, 403, "--http-allow-unauthenticated")
		}
	}
	c.with("Origin", c.root).want("POST /ui/actions/pause", 303)
}

func TestAnHTTP10ProxyMustNameItsClient(t *testing.T) {
	m := startLeader(t)
	const claim = "\r\nX-Forwarded-For: 127.0.0.1" // by default, nginx passes it on from its client
	for _, test := range [][3]string{
		{"GET /v1/nodes", m.HTTPAddr(), "403"}, {"POST /v1/scheduler/pause", m.HTTPAddr() + claim, "403"}, {"GET /ui/", "localhost", "403"},
		{"GET /metrics", m.HTTPAddr(), "200"}, {"GET /v1/health", m.HTTPAddr(), "200"}, {"GET /ui/", "localhost:80" + claim, "200"},
	} {
		conn, err := net.Dial("tcp", m.HTTPAddr())
		if err != nil {
			t.Fatal(err)
		}
		fmt.Fprintf(conn, "%s HTTP/1.0\r\nHost: %s\r\n\r\n", test[0], test[1])
		if response, err := io.ReadAll(conn); !strings.HasPrefix(string(response), "HTTP/1.0 "+test[2]) {
			t.Errorf("%q: %.20q, %v", test, response, err)
		}
		conn.Close()
	}
}

// The clients of a tunnel look like this test's.
func TestAnUpgradeOpensNothingToLocalTunnels(t *testing.T) {
	for name, create := range map[string]func(*Config) error{
		"bootstrapped": func(*Config) error { return nil },
		"restored": func(cfg *Config) error {
			return restoreAlone(cfg, filepath.Join("..", "raftfsm", "testdata", "golden", "v3", "snapshot.bin"))
		},
	} {
		cfg := testConfig(t)
		cfg.Timing = raftfsm.DefaultTiming().WithElection(50 * time.Millisecond)
		if err := create(&cfg); err != nil {
			t.Fatal(err)
		}
		start := func(step string, status int, texts ...string) {
			t.Run(name+"/"+step, func(t *testing.T) {
				c := httpCallerOf(t, startReal(t, cfg).Server)
				for _, request := range []string{"GET /v1/nodes", "POST /v1/scheduler/pause", "GET /ui/"} {
					c.want(request, status, texts...)
				}
				c.want("GET /metrics", 200)
			})
		}
		start("new", 200)
		start("new, restarted", 200)
		released := "member " + cfg.NodeID + "\npid 1\n" // the lock file of e0c9e57 and 254450c
		if err := os.WriteFile(filepath.Join(cfg.DataDir, lockFileName), []byte(released), 0o600); err != nil {
			t.Fatal(err)
		}
		start("upgraded", 403, "--http-allowed-hosts=localhost")
		cfg.HTTPAllowedHosts = []string{"localhost"}
		start("localhost allowed", 200)
		cfg.HTTPAllowedHosts = []string{"meta.example"}
		start("another name allowed", 403)
		cfg.HTTPAllowUnauthenticated = true
		start("all allowed", 200)
	}
}

func TestAnUpgradeOpensNothingToOtherMachines(t *testing.T) {
	for name, test := range map[string]struct {
		change       func(*Config)
		api, console int
	}{
		"insecure":    {func(*Config) {}, 403, 403},
		"allowed":     {func(c *Config) { c.HTTPAllowUnauthenticated = true }, 200, 200},
		"auth":        {func(c *Config) { c.HTTPAllowUnauthenticated, c.Auth = true, true }, 401, 303},
		"probes only": {func(c *Config) { c.HTTPAllowUnauthenticated, c.HTTPProbesOnly = true, true }, 404, 404},
	} {
		t.Run(name, func(t *testing.T) {
			network := new(memnet.Net)
			m := startLeader(t, onNetwork(network), test.change)
			for _, ip := range []string{"10.0.0.9", "10.0.0.1", "127.0.0.6"} { // the last two are sidecars
				c := httpCallerOf(t, m.Server).from(network.Host(ip)).with("Host", "localhost", "X-Forwarded-For", "127.0.0.1")
				c.want("GET /v1/nodes", test.api)
				c.want("POST /v1/scheduler/pause", test.api)
				c.want("GET /ui/nodes", test.console)
				for _, path := range []string{"/livez", "/readyz", "/metrics", "/v1/health"} {
					if !m.cfg.Auth {
						c.with("Host", "other.example").want("GET "+path, 200)
					}
				}
			}
		})
	}
}

func TestAFollowerPassesOnTheHTTPCallersCertificate(t *testing.T) {
	ca := certstest.New(t)
	members := startThree(t, authOn(t), func(c *Config) { c.TLS = ca.Member(c.NodeID) })
	c, ann := httpCallerOf(t, followerOf(members)), ca.Client("ann", "operator")
	operator, reader := c.withTLS(ann), c.withTLS(ca.Client("bob", "reader"))
	for _, request := range []string{"GET /v1/nodes", "GET /ui/nodes"} {
		c.withTLS(certs.Files{TrustedCA: ann.TrustedCA}).want(request, 403, "client certificate")
		reader.want(request, 200)
	}
	reader.want("POST /v1/scheduler/pause", 403, "bob (reader) may not")
	reader.want("POST /ui/actions/pause", 403, "(reader) may not")
	reader.with("Authorization", "Bearer "+testBootstrap).want(`POST /v1/catalogs {"catalogName": "c"}`, 200)
	operator.want(`PUT /v1/kv/k {"value": "`+strings.Repeat("A", 40<<10)+`"}`, 200)
	operator.want("POST /ui/actions/maintenance-on reason=rack", 303)
	eventually(t, "the calls are audited with their callers", func() bool {
		return contains(operator.want("GET /v1/audit", 200), `"who":"bob"`, `"who":"bootstrap"`,
			`"who":"ann","role":"ROLE_OPERATOR","proof":"PROOF_CERTIFICATE","address":"127.0.0.1","method":"Cluster/Configure"`)
	})
}

func TestInvalidTicketsAreRefusedAuditedAndRateLimited(t *testing.T) {
	members := startThree(t, authOn(t))
	for _, s := range members {
		conn, err := grpc.NewClient(s.GRPCAddr(), grpc.WithTransportCredentials(insecure.NewCredentials()))
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		for _, id := range []string{"m1", "m9"} {
			ctx := metadata.AppendToOutgoingContext(timeout(t), "metasrv-ticket-bin", id, "metasrv-ticket-bin", "invented", "authorization", "Bearer "+testBootstrap)
			store := metasrvpb.NewStoreClient(conn)
			for _, call := range []func() error{
				func() error {
					_, err := store.Put(ctx, &metasrvpb.PutRequest{Key: []byte("k")})
					return err
				},
				func() error {
					stream, err := store.Watch(ctx, &metasrvpb.WatchRequest{Key: []byte("k")})
					if err == nil {
						_, err = stream.Recv()
					}
					return err
				},
			} {
				wantRefusal(t, call(), refusal{Code: codes.Unauthenticated, Reason: "UNAUTHENTICATED"})
				s.pipeline.Limiter.SetLimits(admit.Limits{RequestRate: 1})
				eventually(t, "the caller exceeds its rate", func() bool { return contains(fmt.Sprint(call()), "--max-request-rate") })
				s.pipeline.Limiter.SetLimits(admit.Limits{})
			}
		}
	}
	eventually(t, "the refusals are audited", func() bool {
		return contains(httpCallerOf(t, members[0]).with("Authorization", "Bearer "+testBootstrap).want("GET /v1/audit", 200), "Store/Put", "Store/Watch", "UNAUTHENTICATED")
	})
}

func TestHTTPCallersHaveTheirOwnRateLimitAtTheLeader(t *testing.T) {
	network := new(memnet.Net)
	members := startThree(t, onNetwork(network), func(c *Config) { c.HTTPAllowUnauthenticated = true })
	follower := followerOf(members)
	for _, s := range members {
		if s != follower {
			s.pipeline.Limiter.SetLimits(admit.Limits{RequestRate: 1})
		}
	}
	c := httpCallerOf(t, follower)
	eventually(t, "the busy client is refused", func() bool {
		code, body := c.from(network.Host("10.0.0.8")).open("GET /v1/nodes")
		text, _ := io.ReadAll(body)
		return code == http.StatusTooManyRequests && contains(string(text), "10.0.0.8 sends more than")
	})
	c.from(network.Host("10.0.0.9")).want("GET /v1/nodes", 200)
}
