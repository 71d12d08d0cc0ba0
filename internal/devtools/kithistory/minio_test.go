package kithistory

import (
	"bytes"
	"context"
	"flag"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/minio/minio-go/v7"

	"github.com/metasrv/metasrv/internal/bucket"
	"github.com/metasrv/metasrv/internal/bucket/buckettest"
	"github.com/metasrv/metasrv/internal/devtools/testwait"
	"github.com/metasrv/metasrv/internal/ports"
	"github.com/metasrv/metasrv/internal/proc"
)

var minioProgram = flag.String("minio", "", "the S3 server")

const testBucket, user, password = "s3://regions", "metasrv", "only-for-tests"

// pointTo names a server in the environment, with the keys of startMinIO.
func pointTo(t testing.TB, url string) {
	buckettest.SetEnv(t, url)
	t.Setenv("AWS_ACCESS_KEY_ID", user)
	t.Setenv("AWS_SECRET_ACCESS_KEY", password)
	t.Setenv("AWS_SESSION_TOKEN", "")
}

// startMinIO starts a server on loopback with testBucket, and names it in the environment.
func startMinIO(t testing.TB, dir string) *url.URL {
	addrs, err := ports.ReserveAddrs(1)
	must(t, err)
	cmd := exec.Command(*minioProgram, "server", "--quiet", "--address", addrs[0], filepath.Join(dir, "minio"))
	cmd.Env = []string{"HOME=" + dir, "MINIO_ROOT_USER=" + user, "MINIO_ROOT_PASSWORD=" + password, "MINIO_BROWSER=off", "MINIO_UPDATE=off"}
	server, err := proc.Start(cmd, proc.Config{Dir: dir, Name: "minio"})
	must(t, err)
	t.Cleanup(server.Kill)

	endpoint := &url.URL{Scheme: "http", Host: addrs[0]}
	pointTo(t, endpoint.String())
	b, err := bucket.Open(testBucket, bucket.Options{MaxAttempts: 1})
	must(t, err)
	testwait.Poller{Timeout: time.Minute, Interval: 100 * time.Millisecond}.Until(t, "MinIO creates a bucket", func() bool {
		must(t, server.CheckRunning())
		return b.Client.MakeBucket(t.Context(), b.Name, minio.MakeBucketOptions{}) == nil
	})
	return endpoint
}

// requestKind classifies the requests of datanodes to the store.
type requestKind string

const (
	logPut   requestKind = "log-PUT"
	otherPut requestKind = "other-PUT"
	reading  requestKind = "GET"
	// deletion is DeleteObjects. It doesn't include the deletions of probes.
	deletion requestKind = "DELETE"
	// probing is the health check of a datanode.
	probing requestKind = "probe"
)

func kindOf(r *http.Request, body []byte) requestKind {
	switch {
	case strings.Contains(r.URL.Path, "/probes/"), strings.HasSuffix(r.URL.Path, "/store-id"), r.Method == http.MethodPost && bytes.Contains(body, []byte("/probes/")):
		return probing
	case r.Method == http.MethodPut && strings.Contains(r.URL.Path, "/log/"):
		return logPut
	case r.Method == http.MethodPut:
		return otherPut
	case r.Method == http.MethodGet:
		return reading
	}
	return deletion
}

// storeProxy lies between one datanode and the store. It counts requests, and can hold them.
type storeProxy struct {
	url   string
	store *httputil.ReverseProxy
	// delay is added to each request.
	delay time.Duration

	mu      sync.Mutex
	counts  map[requestKind]int
	bill    bill
	holding map[requestKind]bool
	held    []heldRequest
}

type heldRequest struct {
	kind requestKind
	*http.Request
}

func startStoreProxy(t testing.TB, store *url.URL, delay time.Duration) *storeProxy {
	p := &storeProxy{store: httputil.NewSingleHostReverseProxy(store), delay: delay, counts: map[requestKind]int{}, holding: map[requestKind]bool{}}
	transport := &http.Transport{MaxIdleConnsPerHost: 256, DisableCompression: true}
	p.store.Transport, p.store.ErrorLog = transport, log.New(io.Discard, "", 0)
	server := httptest.NewServer(p)
	t.Cleanup(func() {
		server.Close()
		transport.CloseIdleConnections()
	})
	p.url = server.URL
	return p
}

func (p *storeProxy) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	body, err := io.ReadAll(r.Body)
	if err != nil {
		panic(http.ErrAbortHandler)
	}
	r.Body = io.NopCloser(bytes.NewReader(body))
	kind := kindOf(r, body)
	p.mu.Lock()
	p.counts[kind]++
	p.bill.add(r, len(body))
	holds := p.holding[kind]
	if holds {
		p.held = append(p.held, heldRequest{kind, r.Clone(context.Background())})
	}
	p.mu.Unlock()
	if holds {
		<-r.Context().Done() // the datanode gives up, and the request is still on its way
		panic(http.ErrAbortHandler)
	}
	time.Sleep(p.delay)
	p.store.ServeHTTP(w, r)
}

// hold holds all later requests of a kind, and reports whether it has one.
func (p *storeProxy) hold(kind requestKind) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.holding[kind] = true
	return slices.ContainsFunc(p.held, func(r heldRequest) bool { return r.kind == kind })
}

// release delivers the held requests, and returns the store's status codes.
func (p *storeProxy) release() map[requestKind][]int {
	p.mu.Lock()
	held := p.held
	p.held, p.holding = nil, map[requestKind]bool{}
	p.mu.Unlock()
	codes := map[requestKind][]int{}
	for _, r := range held {
		response := httptest.NewRecorder()
		p.store.ServeHTTP(response, r.Request)
		codes[r.kind] = append(codes[r.kind], response.Code)
	}
	return codes
}

// takeCounts returns the requests since the last call.
func (p *storeProxy) takeCounts() map[requestKind]int {
	p.mu.Lock()
	defer p.mu.Unlock()
	counts := p.counts
	p.counts = map[requestKind]int{}
	return counts
}
