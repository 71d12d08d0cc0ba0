package server

import (
	"encoding/base64"
	"errors"
	"fmt"
	"net"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/metasrv/metasrv/internal/devtools/suite"
	"github.com/metasrv/metasrv/internal/devtools/testwait"
	"github.com/metasrv/metasrv/internal/ports"
)

func TestHTTPKeyRanges(t *testing.T) {
	c := httpCallerOf(t, startPopulated(t, func(*Server) {}).Server)
	putAll := func() {
		for _, key := range []string{"app/a", "app/b", "billing"} {
			c.want("PUT /v1/kv/"+key+` {"value": "eA=="}`, 200)
		}
	}
	putAll()
	for request, cause := range map[string]string{
		"app/?rangeEnd=app0":          "rangeEndText=app0 or rangeEnd=YXBwMA==",
		"app/?range_end=app_":         "rangeEndText=app",
		"a100?rangeEnd=a200":          "rangeEndText=a200",
		"a?rangeEnd=azzz":             "rangeEndText=azzz",
		`app/ {"rangeEnd": "app/zz"}`: "is base64",
		"?prefix=true":                "To delete all keys",
		"?prefix=app/":                "true or false",
		"app/?rangeEndText=":          "is empty",
		"app/?prefix&rangeEnd=eg==":   "only one",
		"app/?prefix&rangeEndText=z":  "only one",
	} {
		c.want("DELETE /v1/kv/"+request, 400, cause)
	}
	c.want("GET /v1/kv/app/?prefix", 200, `"YXBwL2E="`, `"YXBwL2I="`)
	c.want("GET /v1/kv?prefix", 200, `"YmlsbGluZw=="`)
	for query, deleted := range map[string]int{"prefix=true": 2, "rangeEndText=app0": 2, "rangeEnd=YXBwMA==": 2, "rangeEnd=am9iLw==": 3} {
		c.want("DELETE /v1/kv/app/?"+query, 200, fmt.Sprintf(`"deleted":"%d"`, deleted))
		putAll()
	}
}

func TestDocumentedNginxBlockKeepsKeys(t *testing.T) {
	suite.E2E(t)
	nginx, err := exec.LookPath("nginx")
	if err != nil {
		t.Skip("nginx is not installed")
	}
	page, err := os.ReadFile("../docs/console.md")
	addrs, failed := ports.ReserveAddrs(1)
	if err := errors.Join(err, failed); err != nil {
		t.Fatal(err)
	}
	s, dir := startPopulated(t, func(*Server) {}).Server, t.TempDir()
	config := "daemon off; master_process off; pid pid; events {} http { access_log off;"
	for _, kind := range []string{"client_body", "proxy", "fastcgi", "uwsgi", "scgi"} {
		config += kind + "_temp_path " + kind + ";"
	}
	block := strings.ReplaceAll(regexp.MustCompile(`(?ms)^location .*?^}`).FindString(string(page)), "127.0.0.1:3004", s.HTTPAddr())
	if err := os.WriteFile(filepath.Join(dir, "nginx.conf"), fmt.Appendf(nil, "%s server { listen %s; %s }}", config, addrs[0], block), 0o600); err != nil {
		t.Fatal(err)
	}
	proxy := exec.CommandContext(t.Context(), nginx, "-p", dir, "-e", "stderr", "-c", "nginx.conf")
	proxy.Stderr = t.Output()
	if err := proxy.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = proxy.Wait() })
	testwait.Poller{Timeout: time.Minute, Interval: 10 * time.Millisecond}.Until(t, "nginx listens", func() bool {
		conn, err := net.Dial("tcp", addrs[0])
		return err == nil && conn.Close() == nil
	})
	direct, proxied := httpCallerOf(t, s), httpCallerOf(t, s)
	proxied.root = "http://" + addrs[0] + "/metasrv"
	for _, key := range []string{"/registry/a", "a//b", "a/../b", "a b?c#d%2F"} {
		proxied.want("PUT /v1/kv/"+url.PathEscape(key)+` {"value": "eA=="}`, 200)
		direct.want("GET /v1/kv/"+url.PathEscape(key), 200, base64.StdEncoding.EncodeToString([]byte(key)))
	}
	proxied.want("GET /v1/kv/%2Freg?prefix=true", 200, `"eA=="`)
	proxied.want("GET /ui/", 200, "<html")
}
