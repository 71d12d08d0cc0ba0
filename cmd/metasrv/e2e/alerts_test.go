package e2e

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/metasrv/metasrv/client/clienttest"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

const (
	// promtoolVar is the environment variable with the path of promtool. make alerts sets it.
	promtoolVar   = "PROMTOOL"
	dashboardFile = "../../../deploy/grafana/metasrv.json"
)

// While one of three members is dead, the alerts name this member, and say that the cluster is
// degraded. When the member is back, they end. Prometheus evaluates them on the metrics of real
// members, and all queries of the dashboard have results.
func TestAlertsNameAKilledMember(t *testing.T) {
	t.Parallel()
	promtool := os.Getenv(promtoolVar)
	if promtool == "" {
		t.Skip("needs promtool; run make alerts")
	}
	dir := t.TempDir()
	c := prepareCluster(t, dir)
	ca := c.createCerts(dir).TrustedCA
	for _, m := range c.members {
		cert, key := filepath.Join(dir, m.ID+".crt"), filepath.Join(dir, m.ID+".key")
		m.args = []string{
			"--cert-file", cert, "--key-file", key, "--trusted-ca-file", ca, "--allow-plaintext",
			"--peer-cert-file", cert, "--peer-key-file", key, "--peer-trusted-ca-file", ca,
		}
	}
	c.startAll()
	cl := c.client()
	if _, err := clienttest.CreateTable(t.Context(), cl, c.datanodes(cl, 2), clienttest.HashTable("t", 2, 2)); err != nil {
		t.Fatal(err)
	}

	r := &recording{t: t, members: c.members, series: map[string][]string{}}
	r.await("all is well", func(s scrape) bool {
		return s.sum(`metasrv_cluster_health{.*"healthy"`) == 1 && s.sum("metasrv_ready") == 3
	})
	r.hold(5 * time.Minute)
	r.checkNames(promtool)
	before := r.now()
	killed := c.leader()
	c.kill(killed)
	r.add(r.scrape())
	if _, err := cl.Store().Put(t.Context(), &metasrvpb.PutRequest{Key: []byte("k")}); err != nil {
		t.Fatal(err)
	}
	r.await("the next leader misses the killed one", func(s scrape) bool {
		return s.sum("metasrv_member_silent_seconds") > 0 && s.sum("metasrv_regions_without_leader") == 0 && s.sum("metasrv_ready") == 2
	})
	r.hold(10 * time.Minute)
	dead := r.now()
	c.start(killed)
	r.await("the member is back", func(s scrape) bool {
		return s.sum(`metasrv_cluster_health{.*"healthy"`) == 1 && s.sum("metasrv_ready") == 3
	})
	r.hold(5 * time.Minute)

	// This test ignores the free disk space.
	const firing = `count by (alertname, member) (ALERTS{alertstate="firing", alertname!="MetasrvDiskSpaceLow"})`
	expect := []expectation{
		{firing, before, nil},
		{firing, dead, []sample{
			{`{alertname="MetasrvDegraded"}`, 1},
			{fmt.Sprintf(`{alertname="MetasrvMemberDown", member=%q}`, killed.ID), 1},
		}},
		{firing, r.now(), nil},
	}
	for _, query := range dashboardQueries(t) {
		expect = append(expect, expectation{"count(" + query + ") > bool 0", dead, []sample{{"{}", 1}}})
	}
	r.check(promtool, expect)
}

// dashboardQueries returns the queries of all panels, with values for the variables of the
// dashboard.
func dashboardQueries(t *testing.T) (queries []string) {
	t.Helper()
	text, err := os.ReadFile(dashboardFile)
	if err != nil {
		t.Fatal(err)
	}
	var dashboard struct {
		Panels []struct{ Targets []struct{ Expr string } }
	}
	if err := json.Unmarshal(text, &dashboard); err != nil {
		t.Fatal(err)
	}
	for _, panel := range dashboard.Panels {
		for _, target := range panel.Targets {
			queries = append(queries, strings.NewReplacer("$job", "metasrv", "$cluster", "", "$namespace", "", "$__rate_interval", "5m").Replace(target.Expr))
		}
	}
	if len(queries) == 0 {
		t.Fatal("the dashboard has no queries")
	}
	return queries
}
