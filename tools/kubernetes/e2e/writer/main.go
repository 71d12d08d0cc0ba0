// Command writer is the client of the tests on Kubernetes. It writes numbered batches of rows to
// the example database, without retries, and serves the outcome at :8080/report.
package main

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"log"
	"net/http"
	"os"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/metasrv/metasrv/tools/kubernetes/e2e"
)

func main() {
	write := flag.String("write", "", "URL that takes line protocol")
	get := flag.String("get", "", "only print the page at this URL")
	certs := flag.String("certs", "", "folder with ca.crt, tls.crt and tls.key")
	stop := flag.Bool("stop-container", false, "only send SIGTERM to the first process of this container")
	flag.Parse()
	var err error
	if *stop {
		err = stopContainer()
	} else {
		err = run(*write, *get, *certs)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func stopContainer() error {
	if os.Getenv("KUBERNETES_SERVICE_HOST") == "" {
		return errors.New("-stop-container works only in a pod")
	}
	first, err := os.FindProcess(1)
	if err != nil {
		return err
	}
	return first.Signal(syscall.SIGTERM)
}

func run(writeURL, getURL, certs string) error {
	client, err := newClient(certs)
	if err != nil {
		return err
	}
	if getURL != "" {
		page, err := readBody(client.Get(getURL))
		fmt.Fprintln(os.Stdout, page)
		return err
	}
	w := &writer{client: client, url: writeURL}
	go func() {
		for range time.Tick(250 * time.Millisecond) {
			w.writeBatch()
		}
	}()
	return (&http.Server{Addr: ":8080", Handler: w, ReadHeaderTimeout: time.Minute}).ListenAndServe()
}

func newClient(certs string) (*http.Client, error) {
	client := &http.Client{Timeout: 20 * time.Second}
	if certs == "" {
		return client, nil
	}
	ca, err := os.ReadFile(certs + "/ca.crt")
	if err != nil {
		return nil, err
	}
	own, err := tls.LoadX509KeyPair(certs+"/tls.crt", certs+"/tls.key")
	if err != nil {
		return nil, err
	}
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(ca)
	client.Transport = &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots, Certificates: []tls.Certificate{own}}}
	return client, nil
}

// readBody returns the body of a successful response.
func readBody(response *http.Response, err error) (string, error) {
	if err != nil {
		return "", err
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	if response.StatusCode >= http.StatusMultipleChoices {
		return "", fmt.Errorf("%s: %s", response.Status, body)
	}
	return string(body), err
}

type writer struct {
	client *http.Client
	url    string

	mu     sync.Mutex // held during a write, so that a report includes a write that hangs
	report e2e.Report
}

func (w *writer) writeBatch() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.report.Batches++
	batch := w.report.Batches
	var lines strings.Builder
	for host := range e2e.RowsPerBatch {
		fmt.Fprintf(&lines, "points,host=h%d batch=%di %d\n", host, batch, batch)
	}
	start := time.Now()
	_, err := readBody(w.client.Post(w.url+"&precision=s", "text/plain", strings.NewReader(lines.String())))
	took := time.Since(start)
	w.report.Slowest = max(w.report.Slowest, took)
	if err != nil {
		w.report.Failed = append(w.report.Failed, batch)
	}
	if err != nil || took > time.Second {
		log.Printf("batch %d took %s, error: %v", batch, took, err)
	}
}

func (w *writer) ServeHTTP(response http.ResponseWriter, _ *http.Request) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if json.NewEncoder(response).Encode(w.report) == nil {
		w.report.Slowest = 0
	}
}
