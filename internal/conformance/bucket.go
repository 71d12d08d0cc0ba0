package conformance

import (
	"bytes"
	"context"
	"encoding/xml"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/johannesboyne/gofakes3"
	"github.com/johannesboyne/gofakes3/backend/s3mem"
)

const mainBucket, otherBucket = "check", "other"

// accessKey finds the node in the Authorization header of a request.
var accessKey = regexp.MustCompile(`node-(\d+)`)

// operation is the kind of a request to the store.
type operation int

const (
	getOp operation = iota
	listOp
	putOp
	deleteOp
)

// storeRequest is a request of a datanode to the store.
type storeRequest struct {
	node uint64
	op   operation
	// keys has the objects of the request, or the prefix of a list.
	keys []string
	// conditional is true for a request with If-None-Match or If-Match.
	conditional bool
}

// is reports whether r has the operation op, and names a key with the prefix.
func (r storeRequest) is(op operation, prefix string) bool {
	return r.op == op && slices.ContainsFunc(r.keys, func(key string) bool { return strings.HasPrefix(key, prefix) })
}

// treatment is what the store does with a request.
type treatment int

const (
	serve treatment = iota
	// hold delays the request until objectStore.release, even if its sender gives up or dies.
	hold
	loseRequest
	loseResponse
	ignoreCondition
)

// objectStore is an S3-compatible server in memory, which injects faults.
type objectStore struct {
	url     string
	backend *s3mem.Backend
	handler http.Handler

	// mu makes each request atomic.
	mu sync.Mutex
	// treat is the argument of the last call of setTreatment.
	treat func(storeRequest) treatment
	held  []func()
	// arrived has all requests so far.
	arrived []storeRequest
}

func (c *cluster) startStore() {
	s := &objectStore{backend: s3mem.New()}
	c.must(errors.Join(s.backend.CreateBucket(mainBucket), s.backend.CreateBucket(otherBucket)))
	s.handler = gofakes3.New(s.backend, gofakes3.WithLogger(gofakes3.DiscardLog())).Server()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		c.must(err)
	}
	s.url, c.store = "http://"+listener.Addr().String(), s
	server := &http.Server{Handler: s, ReadHeaderTimeout: c.Timeout}
	var serving sync.WaitGroup
	serving.Go(func() { c.fail(server.Serve(listener)) })
	c.cleanups = append(c.cleanups, serving.Wait)
	c.closeLater(server)
}

// environment replaces the AWS settings in env. The caller's own settings must not lead the program
// to a real bucket.
func (s *objectStore) environment(env []string, node uint64) []string {
	return append(slices.DeleteFunc(env, func(v string) bool { return strings.HasPrefix(v, "AWS_") }),
		"AWS_ENDPOINT_URL="+s.url, "AWS_ENDPOINT_URL_S3="+s.url, "AWS_REGION=us-east-1", "AWS_DEFAULT_REGION=us-east-1",
		fmt.Sprint("AWS_ACCESS_KEY_ID=node-", node), "AWS_SECRET_ACCESS_KEY=check", "AWS_EC2_METADATA_DISABLED=true",
		"AWS_CONFIG_FILE="+os.DevNull, "AWS_SHARED_CREDENTIALS_FILE="+os.DevNull, "NO_PROXY=*", "no_proxy=*")
}

func parseStoreRequest(r *http.Request, body []byte) storeRequest {
	_, key, _ := strings.Cut(strings.TrimPrefix(r.URL.Path, "/"), "/")
	request := storeRequest{keys: []string{key}, conditional: r.Header.Get("If-None-Match")+r.Header.Get("If-Match") != ""}
	if found := accessKey.FindStringSubmatch(r.Header.Get("Authorization")); found != nil {
		request.node, _ = strconv.ParseUint(found[1], 10, 64) // 0 is no node
	}
	switch {
	case r.Method == http.MethodPost && r.URL.Query().Has("delete"):
		var batch struct {
			Keys []string `xml:"Object>Key"`
		}
		_ = xml.Unmarshal(body, &batch) // the handler refuses a malformed body
		request.op, request.keys = deleteOp, batch.Keys
	case r.Method == http.MethodDelete:
		request.op = deleteOp
	case r.Method == http.MethodPut || r.Method == http.MethodPost:
		request.op = putOp
	case key == "":
		request.op, request.keys = listOp, []string{r.URL.Query().Get("prefix")}
	}
	return request
}

func (s *objectStore) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	body, err := io.ReadAll(r.Body)
	if err != nil {
		panic(http.ErrAbortHandler)
	}
	detached, response, done := r.Clone(context.WithoutCancel(r.Context())), httptest.NewRecorder(), make(chan struct{})
	detached.Body = io.NopCloser(bytes.NewReader(body))
	how := s.admit(parseStoreRequest(r, body), detached.Header, func() {
		s.handler.ServeHTTP(response, detached)
		close(done)
	})
	if how == loseRequest || how == loseResponse {
		panic(http.ErrAbortHandler) // closes the connection
	}
	select {
	case <-r.Context().Done():
	case <-done:
		maps.Copy(w.Header(), response.Header())
		w.WriteHeader(response.Code)
		_, _ = w.Write(response.Body.Bytes()) // the sender may be gone
	}
}

// admit calls execute now, later or never.
func (s *objectStore) admit(request storeRequest, header http.Header, execute func()) treatment {
	s.mu.Lock()
	defer s.mu.Unlock()
	how := serve
	if s.arrived = append(s.arrived, request); s.treat != nil {
		how = s.treat(request)
	}
	switch how {
	case hold:
		s.held = append(s.held, execute)
	case ignoreCondition:
		header.Del("If-None-Match")
		header.Del("If-Match")
		execute()
	case serve, loseResponse:
		execute()
	case loseRequest:
	}
	return how
}

// setTreatment lets treat decide about each later request, while s.mu is held. nil serves all.
func (s *objectStore) setTreatment(treat func(storeRequest) treatment) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.treat = treat
}

// treatIf applies a treatment to the later requests that match.
func (s *objectStore) treatIf(how treatment, match func(storeRequest) bool) {
	s.setTreatment(func(r storeRequest) treatment {
		if match(r) {
			return how
		}
		return serve
	})
}

// checkHeld returns an error if no request is held.
func (s *objectStore) checkHeld() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.held) == 0 {
		return errors.New("no such request has arrived")
	}
	return nil
}

// release executes the held requests in order, and serves all later ones.
func (s *objectStore) release() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, execute := range s.held {
		execute()
	}
	s.held, s.treat = nil, nil
}

// count returns the number of requests so far that match.
func (s *objectStore) count(match func(storeRequest) bool) (n int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, r := range s.arrived {
		if match(r) {
			n++
		}
	}
	return n
}

// keys returns the keys in mainBucket that begin with prefix.
func (s *objectStore) keys(prefix string) (keys []string, err error) {
	list, err := s.backend.ListBucket(mainBucket, &gofakes3.Prefix{HasPrefix: true, Prefix: prefix}, gofakes3.ListBucketPage{})
	if err != nil {
		return nil, err
	}
	for _, object := range list.Contents {
		keys = append(keys, object.Key)
	}
	return keys, nil
}
