package bench

import (
	"bufio"
	"context"
	"crypto/tls"
	"io"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/metasrv/metasrv/client"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// memberMetrics is the resource use of a member's process, according to its /metrics.
type memberMetrics struct {
	id     string
	leader bool
	// started is the start time of the process. It differs after a restart.
	started, cpuSeconds float64
	resident            uint64
	// terms counts how often the process became leader. failures counts the datanode failures that
	// it detected.
	terms, failures float64
}

// metricsTimeout limits the wait for one member, so that a missing member doesn't delay the
// measurement.
const metricsTimeout = 5 * time.Second

// scrapeAllMembers scrapes /metrics of each reachable member, and returns the results by member id.
// The TLS configuration is nil for plain HTTP.
func scrapeAllMembers(ctx context.Context, tlsConfig *tls.Config, c *client.Client) map[string]memberMetrics {
	uses := map[string]memberMetrics{}
	resp, err := c.Cluster().ListMembers(ctx, &metasrvpb.ListMembersRequest{})
	if err != nil {
		return uses
	}
	for _, m := range resp.GetMembers() {
		if u, err := scrapeMember(ctx, tlsConfig, m.GetHttpAddr()); err == nil {
			u.id, u.leader = m.GetId(), m.GetLeader()
			uses[u.id] = u
		}
	}
	return uses
}

func scrapeMember(ctx context.Context, tlsConfig *tls.Config, addr string) (memberMetrics, error) {
	ctx, cancel := context.WithTimeout(ctx, metricsTimeout)
	defer cancel()
	switch {
	case strings.Contains(addr, "://"):
	case tlsConfig != nil:
		addr = "https://" + addr
	default:
		addr = "http://" + addr
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, addr+"/metrics", nil)
	if err != nil {
		return memberMetrics{}, err
	}
	client := http.Client{Transport: &http.Transport{DisableKeepAlives: true, TLSClientConfig: tlsConfig}} // ignores the proxy settings of the environment
	resp, err := client.Do(req)
	if err != nil {
		return memberMetrics{}, err
	}
	defer resp.Body.Close()
	return parseMemberMetrics(resp.Body)
}

// parseMemberMetrics extracts a memberMetrics from metrics in the Prometheus text format.
func parseMemberMetrics(r io.Reader) (memberMetrics, error) {
	u := memberMetrics{}
	lines := bufio.NewScanner(r)
	for lines.Scan() {
		name, text, _ := strings.Cut(lines.Text(), " ")
		value, err := strconv.ParseFloat(text, 64)
		if err != nil {
			continue
		}
		switch name {
		case "process_start_time_seconds":
			u.started = value
		case "process_cpu_seconds_total":
			u.cpuSeconds = value
		case "process_resident_memory_bytes":
			u.resident = uint64(value)
		case "metasrv_leader_terms_total":
			u.terms = value
		case "metasrv_node_failures_total":
			u.failures = value
		}
	}
	return u, lines.Err()
}
