package local

import (
	"context"
	"crypto/tls"
	"database/sql"
	"net/http"
	"time"

	"github.com/metasrv/metasrv/certs"
	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/examples/tsdb/internal/security"
	"github.com/metasrv/metasrv/internal/localcluster"
	"github.com/metasrv/metasrv/internal/proc"
)

// Member describes one metasrv process of the local cluster.
type Member struct {
	localcluster.Member
	// Machine is the member id at bootstrap, such as "m1". It stays when the member is replaced.
	Machine string
	// ReleaseBinary, if set, is the path of a released metasrv binary to run in place of the
	// current build.
	ReleaseBinary string
}

// Datanode describes one tsdb datanode process of the local cluster.
type Datanode struct {
	ID uint64
	// Addr is the listen address, and DialAddr is the advertised address.
	Addr, DialAddr string
	Dir            string
	// Zone is the failure domain of the datanode, or "".
	Zone string
	// Speed is the fraction of a core that the datanode uses. 0 means no limit.
	Speed float64
	// Journal is the path of the datanode's journal, or "".
	Journal string
	// Environment lists additional environment variables for the process.
	Environment []string
	// ReleaseBinary, if set, is the path of a released tsdb binary to run in place of the current
	// build.
	ReleaseBinary string
	Process       *proc.Process
}

// Frontend describes one tsdb frontend process of the local cluster.
type Frontend struct {
	ID          uint64
	MySQL, HTTP string
	// TLS holds the client certificate files for connecting to the frontend. It is zero if TLS is
	// off.
	TLS client.TLSFiles
	// ReleaseBinary, if set, is the path of a released tsdb binary to run in place of the current
	// build.
	ReleaseBinary string
	Process       *proc.Process
}

// Ready reports whether the member passes its readiness check.
func (m *Member) Ready(ctx context.Context) bool {
	if m.TLS.IsZero() {
		return respondsOK(ctx, http.DefaultClient, "http://"+m.HTTP+"/readyz")
	}
	store, err := certs.Open(m.TLS, nil)
	if err != nil {
		return false
	}
	c := httpClient(store.Client("127.0.0.1"))
	defer c.CloseIdleConnections()
	return respondsOK(ctx, c, "https://"+m.HTTP+"/readyz")
}

// Healthy reports whether the frontend serves requests.
func (f *Frontend) Healthy(ctx context.Context) bool {
	url, c, err := f.HTTPClient()
	if err != nil {
		return false
	}
	defer c.CloseIdleConnections()
	return respondsOK(ctx, c, url+"/health")
}

// HTTPClient returns the frontend's base URL, and a client for it.
func (f *Frontend) HTTPClient() (url string, c *http.Client, err error) {
	config, err := security.FrontendClientTLS(f.HTTP, f.TLS)
	if config == nil {
		return "http://" + f.HTTP, httpClient(nil), err
	}
	return "https://" + f.HTTP, httpClient(config), nil
}

// OpenDB opens a MySQL connection pool for the given database on this frontend.
func (f *Frontend) OpenDB(database string) (*sql.DB, error) {
	connector, err := security.NewMySQLConnector(f.MySQL, database, f.TLS)
	if err != nil {
		return nil, err
	}
	return sql.OpenDB(connector), nil
}

// httpClient returns an HTTP client with a private connection pool.
func httpClient(config *tls.Config) *http.Client {
	return &http.Client{Transport: &http.Transport{TLSClientConfig: config, IdleConnTimeout: time.Minute}}
}

func respondsOK(ctx context.Context, from *http.Client, url string) bool {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return false
	}
	response, err := from.Do(request)
	if err != nil {
		return false
	}
	_ = response.Body.Close()
	return response.StatusCode == http.StatusOK
}
