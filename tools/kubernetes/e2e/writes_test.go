package e2e_test

import (
	_ "embed"
	"encoding/json"
	"fmt"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/metasrv/metasrv/tools/kubernetes/e2e"
)

const maxWriteTime = 2 * time.Second

//go:embed testdata/writer.yaml
var writerPod string

// access returns the scheme of URLs, and the folder of the writer's certificate.
func (r *release) access() (scheme, certs string) {
	if r.tls {
		return "https", "/tls"
	}
	return "http", ""
}

func (r *release) startWriter(t *testing.T) {
	t.Helper()
	r.sql(t, "CREATE TABLE points (host VARCHAR(64) NOT NULL, ts TIMESTAMP(6) NOT NULL, batch BIGINT, PRIMARY KEY (host, ts)) PARTITION BY HASH (host) PARTITIONS 6")
	scheme, certs := r.access()
	if _, err := r.pipeToKubectl(strings.NewReplacer("IMAGE", *image, "SCHEME", scheme, "CERTS", certs).Replace(writerPod), "create", "-f", "-"); err != nil {
		t.Fatal(err)
	}
	r.kubectl(t, "wait", "pod/writer", "--for=condition=Ready", "--timeout", timeout.String())
}

// sql returns the last line of a statement's result.
func (r *release) sql(t *testing.T, statement string) string {
	t.Helper()
	args := []string{"exec", "metasrv-0", "--", "tsdb", "sql", "--addr=metasrv-frontends:4002", "-o", "csv", "-e", statement}
	if r.tls {
		args = append(args, "--cacert=/etc/metactl-tls/ca.crt", "--cert=/etc/metactl-tls/tls.crt", "--key=/etc/metactl-tls/tls.key")
	}
	out := r.kubectl(t, args...)
	return out[strings.LastIndex(out, "\n")+1:]
}

func (r *release) report(t *testing.T) (report e2e.Report) {
	t.Helper()
	if err := json.Unmarshal([]byte(r.kubectl(t, "get", "--raw", "/api/v1/namespaces/"+r.namespace+"/pods/writer:8080/proxy/report")), &report); err != nil {
		t.Fatal(err)
	}
	return report
}

// wantAllRows checks that the database has each acknowledged row.
func (r *release) wantAllRows(t *testing.T, report e2e.Report) {
	t.Helper()
	failed := []string{"0"}
	for _, batch := range report.Failed {
		failed = append(failed, strconv.Itoa(batch))
	}
	got := r.sql(t, fmt.Sprintf("SELECT COUNT(*) FROM points WHERE batch <= %d AND batch NOT IN (%s)", report.Batches, strings.Join(failed, ",")))
	if want := (report.Batches - len(report.Failed)) * e2e.RowsPerBatch; got != strconv.Itoa(want) {
		t.Fatalf("%d rows were acknowledged, and %s are there", want, got)
	}
}

// scenario is something that happens to a release while the writer runs.
type scenario struct {
	name string
	run  func(*testing.T, *release)
	// disruptive allows failed and slow writes.
	disruptive bool
}

// play runs scenarios in order. After each, the cluster must be healthy, and have all rows.
func (r *release) play(t *testing.T, scenarios ...scenario) {
	t.Helper()
	var before e2e.Report
	for _, s := range scenarios {
		healthy := true
		t.Run(s.name, func(t *testing.T) {
			healthy = false
			s.run(t, r)
			r.awaitHealthy(t)
			healthy = true
			after := r.report(t)
			writes, failed := after.Batches-before.Batches, len(after.Failed)-len(before.Failed)
			before = after
			t.Logf("%d writes, %d failed, the slowest took %s", writes, failed, after.Slowest.Round(time.Millisecond))
			if writes == failed {
				t.Error("no write was acknowledged")
			}
			if !s.disruptive && (failed > 0 || after.Slowest > maxWriteTime) {
				t.Errorf("want no failed write, and none slower than %s", maxWriteTime)
			}
			r.wantAllRows(t, after)
		})
		if !healthy {
			return
		}
	}
}
