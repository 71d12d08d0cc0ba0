package consoletest

import (
	"database/sql"
	"errors"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/examples/tsdb/internal/local"
	"github.com/metasrv/metasrv/internal/devtools/suite"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// memberFlags speed up decisions, and keep a busy machine from causing failovers.
var memberFlags = []string{
	"--load-window", "10s", "--election-timeout", "2s", "--disk-timeout", "0", "--region-lease", "1m", "--suspect-after", "30s", "--down-after", "2m",
}

type cluster struct {
	*local.Cluster
	t      *testing.T
	db     *sql.DB
	client *client.Client
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// startMembers starts the members of a cluster, and waits until they are ready.
func startMembers(t *testing.T, size local.ClusterSize, flags ...string) *cluster {
	t.Helper()
	binDir, err := suite.Programs("metasrv", "metactl", "tsdb")
	check(t, err)
	processes, err := local.New(t.TempDir(), local.Binaries{Metasrv: binDir + "/metasrv", Metactl: binDir + "/metactl", TSDB: binDir + "/tsdb"}, size)
	check(t, err)
	t.Cleanup(processes.Kill)
	check(t, processes.StartMembers(slices.Concat(memberFlags, flags)...))
	for _, m := range processes.Members {
		eventually(t, m.ID+" is ready", func() bool { return m.Ready(t.Context()) })
	}
	return &cluster{Cluster: processes, t: t}
}

// startDatabase starts three members, and a datanode in each given zone, under the sample load.
func startDatabase(t *testing.T, statementsPerSecond float64, zones ...string) *cluster {
	t.Helper()
	c := startMembers(t, local.ClusterSize{Members: 3, Datanodes: len(zones), Frontends: 1})
	for i, d := range c.Datanodes {
		d.Zone, d.Speed = zones[i], 0.2
		check(t, c.StartDatanode(d))
	}
	check(t, c.StartFrontend(c.Frontends[0]))
	var err error
	c.client, err = client.New(client.Config{Endpoints: c.Endpoints()})
	check(t, err)
	c.db, err = c.Frontends[0].OpenDB("public")
	check(t, err)
	var loading sync.WaitGroup
	t.Cleanup(func() {
		loading.Wait()
		c.db.Close()
		c.client.Close()
	})
	eventually(t, "all nodes run", func() bool {
		return local.CountLiveDatanodes(t.Context(), c.client) == len(zones) && c.Frontends[0].Healthy(t.Context())
	})
	check(t, local.CreateSampleTables(t.Context(), c.db))
	loading.Go(func() { local.RunSampleLoad(t.Context(), c.db, statementsPerSecond) })
	return c
}

func (c *cluster) metactl(args ...string) string {
	c.t.Helper()
	out, err := exec.Command(c.Bin.Metactl, append(args, "--timeout", "1m", "--endpoints", strings.Join(c.Endpoints(), ","))...).Output()
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		c.t.Fatalf("metactl %v: %s", args, exit.Stderr)
	}
	check(c.t, err)
	return string(out)
}

// avoidZone adds a rule against region leaders in a zone, so that the scheduler makes decisions.
func (c *cluster) avoidZone(zone string, table *metasrvpb.TableName) {
	c.t.Helper()
	_, err := c.client.Scheduler().ConfigureScheduler(c.t.Context(), &metasrvpb.ConfigureSchedulerRequest{Change: &metasrvpb.ConfigureSchedulerRequest_Rule{
		Rule: &metasrvpb.PlacementRule{Name: "near-clients", TableName: table, Leaders: true, Forbid: map[string]string{"zone": zone}},
	}})
	check(c.t, err)
}

// roles returns the metasrv leader and the other members.
func (c *cluster) roles() (leader *local.Member, followers []*local.Member) {
	eventually(c.t, "a member leads", func() bool {
		leader = c.Leader(c.t.Context())
		return leader != nil
	})
	return leader, slices.DeleteFunc(slices.Clone(c.Members), func(m *local.Member) bool { return m == leader })
}

// proxy returns the URL of a reverse proxy that serves a member below a path.
func (c *cluster) proxy(m *local.Member) string {
	proxy := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: m.HTTP})
	proxy.ErrorLog = log.New(io.Discard, "", 0)
	server := httptest.NewServer(http.StripPrefix("/some/path", proxy))
	c.t.Cleanup(server.Close)
	return server.URL + "/some/path/"
}
