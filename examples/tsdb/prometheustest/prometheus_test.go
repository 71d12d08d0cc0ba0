package prometheustest

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/klauspost/compress/snappy"
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/metasrv/metasrv/examples/tsdb/internal/local"
	"github.com/metasrv/metasrv/internal/ports"
)

// The remote timeout is shorter than a failover, so that Prometheus sends requests again.
const configuration = `
global: {scrape_interval: 2s}
scrape_configs:
  - job_name: metasrv
    file_sd_configs: [{files: [targets.json], refresh_interval: 1s}]
remote_write:
  - url: http://%s/api/v1/write
    remote_timeout: 2s
`

type prometheus struct {
	t         *testing.T
	dir, addr string
}

// startPrometheus starts a Prometheus without targets, which writes to the given frontend.
func startPrometheus(t *testing.T, frontend string) *prometheus {
	addrs, err := ports.ReserveAddrs(1)
	check(t, err)
	p := &prometheus{t: t, dir: t.TempDir(), addr: addrs[0]}
	file := filepath.Join(p.dir, "prometheus.yml")
	check(t, os.WriteFile(file, fmt.Appendf(nil, configuration, frontend), 0o600))
	process, err := local.Start(p.dir, "prometheus", *prometheusPath, nil,
		"--config.file", file, "--web.listen-address", p.addr, "--storage.tsdb.path", filepath.Join(p.dir, "data"))
	check(t, err)
	t.Cleanup(func() {
		if process.Kill(); t.Failed() {
			t.Log(process.Tail())
		}
	})
	// Prometheus sends only samples that are younger than the reader of its WAL.
	poller.Until(t, "Prometheus reads its WAL", func() bool {
		check(t, process.CheckRunning())
		return strings.Contains(process.Output(), `"Replaying WAL"`)
	})
	return p
}

// scrape replaces the targets.
func (p *prometheus) scrape(members ...*local.Member) {
	targets := []string{}
	for _, m := range members {
		targets = append(targets, m.HTTP)
	}
	text, err := json.Marshal([]map[string][]string{{"targets": targets}})
	check(p.t, err)
	check(p.t, os.WriteFile(filepath.Join(p.dir, "targets.json"), text, 0o600))
}

func (p *prometheus) request(method, path string, body []byte) []byte {
	req, err := http.NewRequestWithContext(p.t.Context(), method, "http://"+p.addr+path, bytes.NewReader(body))
	check(p.t, err)
	resp, err := (&http.Client{Timeout: poller.Timeout}).Do(req)
	check(p.t, err)
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	if err != nil || resp.StatusCode != http.StatusOK {
		p.t.Fatalf("%s: %s %s, %v", path, resp.Status, text, err)
	}
	return text
}

// isScraping reports whether the series "up" of any target is not stale.
func (p *prometheus) isScraping() bool {
	return bytes.Contains(p.request(http.MethodGet, "/api/v1/query?query=up", nil), []byte(`"metric"`))
}

// remoteCounter returns one of Prometheus's own metrics about remote write.
func (p *prometheus) remoteCounter(name string) string {
	for line := range strings.Lines(string(p.request(http.MethodGet, "/metrics", nil))) {
		if strings.HasPrefix(line, "prometheus_remote_storage_"+name+"{") {
			return strings.Fields(line)[1]
		}
	}
	p.t.Fatalf("Prometheus has no counter %s", name)
	return ""
}

// samples returns all samples by remote read, which unlike PromQL includes stale markers.
func (p *prometheus) samples() samples {
	const anyName = "\x1a\x10\x08\x02\x12\x08__name__\x1a\x02.+" // the matcher __name__=~".+"
	query := protowire.AppendVarint([]byte(anyName+"\x10"), uint64(time.Now().Add(time.Hour).UnixMilli()))
	response, err := snappy.Decode(nil, p.request(http.MethodPost, "/api/v1/read", snappy.Encode(nil, protowire.AppendBytes([]byte{0x0a}, query))))
	check(p.t, err)
	all := samples{}
	for _, series := range p.fields(p.field(response, 1), 1) {
		labels := map[string]string{}
		for _, label := range p.fields(series, 1) {
			labels[string(p.field(label, 1))] = string(p.field(label, 2))
		}
		for _, sample := range p.fields(series, 2) {
			bits, _ := protowire.ConsumeFixed64(p.field(sample, 1))
			unixMs, _ := protowire.ConsumeVarint(p.field(sample, 2))
			all.add(p.t, labels, time.UnixMilli(int64(unixMs)), bits)
		}
	}
	return all
}

// fields returns the values of a repeated protobuf field.
func (p *prometheus) fields(message []byte, want protowire.Number) (values [][]byte) {
	for len(message) > 0 {
		number, kind, end := protowire.ConsumeField(message)
		check(p.t, protowire.ParseError(end))
		value := message[protowire.SizeTag(number):end]
		if kind == protowire.BytesType {
			value, _ = protowire.ConsumeBytes(value)
		}
		if number == want {
			values = append(values, value)
		}
		message = message[end:]
	}
	return values
}

func (p *prometheus) field(message []byte, number protowire.Number) []byte {
	return bytes.Join(p.fields(message, number), nil)
}
