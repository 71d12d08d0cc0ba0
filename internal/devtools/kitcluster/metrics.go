package kitcluster

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"os"
	"strconv"
	"strings"
)

// NodeMetrics returns the metrics of a datanode by their names, rounded down. It needs
// Config.WithMetrics.
func (c *Cluster) NodeMetrics(ctx context.Context, node int) (map[string]int64, error) {
	return scrape(ctx, c.metricsAddrs[node])
}

// Metrics returns the metrics of the member by their names, rounded down.
func (m *Member) Metrics(ctx context.Context) (map[string]int64, error) { return scrape(ctx, m.HTTP) }

// LiveHeap makes the member collect its garbage, and returns the bytes of its heap. It saves the
// heap profile in a file.
func (m *Member) LiveHeap(ctx context.Context, file string) (bytes int64, err error) {
	var profile string
	for range 2 { // the second collection empties the pools
		if profile, err = get(ctx, "http://"+m.pprofAddr+"/debug/pprof/heap?gc=1&debug=1"); err != nil {
			return 0, err
		}
	}
	_, value, _ := strings.Cut(profile, "\n# HeapAlloc = ")
	if _, err := fmt.Sscan(value, &bytes); err != nil {
		return 0, fmt.Errorf("the heap profile of %s has no size: %w", m.ID, err)
	}
	return bytes, os.WriteFile(file, []byte(profile), 0o600)
}

func scrape(ctx context.Context, addr string) (map[string]int64, error) {
	page, err := get(ctx, "http://"+addr+"/metrics")
	if err != nil {
		return nil, err
	}
	metrics := map[string]int64{}
	for line := range strings.Lines(page) {
		name, text, _ := strings.Cut(strings.TrimSpace(line), " ")
		if value, err := strconv.ParseFloat(text, 64); err == nil {
			metrics[name] = int64(value)
		}
	}
	return metrics, nil
}

func get(ctx context.Context, url string) (string, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return "", err
	}
	req.Close = true // the process may restart before the next request
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return "", err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return "", fmt.Errorf("GET %s: %s", url, resp.Status)
	}
	body, err := io.ReadAll(resp.Body)
	return string(body), err
}
