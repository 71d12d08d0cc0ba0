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
	"github.com/metasrv/metasrv/internal/proc"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// Member is a member of metasrv.
type Member struct {
	// ID identifies the member's slot in the cluster. It stays the same when another member takes
	// the slot.
	ID string
	// Name is the node id of the member. For an initial member, it is the same as ID. A member with
	// another name starts without data and waits until it is added to the cluster.
	Name string
	// GRPC, Raft and HTTP are the addresses that the member listens on.
	GRPC, Raft, HTTP string
	// DialGRPC and DialRaft are the addresses that others dial. They differ from GRPC and Raft if
	// there is a proxy.
	DialGRPC, DialRaft string
	// TLS has the files to call the member. They are empty if the cluster does not encrypt.
	TLS client.TLSFiles
	// Release is the path of a released metasrv that runs instead of the current one, or "".
	Release string
	// Process is the running process, or nil.
	Process *proc.Process
}

// Datanode is a datanode of tsdb.
type Datanode struct {
	ID uint64
	// Addr is the address that the datanode listens on. Dial is the address that others dial.
	Addr, Dial string
	Dir        string
	// Zone is the failure domain of the datanode, or "".
	Zone string
	// Speed is the fraction of a core that the datanode uses. 0 means no limit.
	Speed float64
	// Journal is the path of the datanode's journal, or "".
	Journal string
	// Environment has additional environment variables for the process.
	Environment []string
	// Release is the path of a released tsdb that runs instead of the current one, or "".
	Release string
	Process *proc.Process
}

// Frontend is a frontend of tsdb.
type Frontend struct {
	ID          uint64
	MySQL, HTTP string
	// TLS has the files to call the frontend. They are empty if the cluster does not encrypt.
	TLS client.TLSFiles
	// Release is the path of a released tsdb that replaces the current build, or "".
	Release string
	Process *proc.Process
}

// Status returns the member's status.
func (m *Member) Status(ctx context.Context) (*metasrvpb.StatusResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	c, err := client.New(client.Config{Endpoints: []string{m.GRPC}, TLS: m.TLS})
	if err != nil {
		return nil, err
	}
	defer c.Close()
	return c.ClusterOf(m.GRPC).Status(ctx, &metasrvpb.StatusRequest{})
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
	config, err := security.ToFrontend(f.HTTP, f.TLS)
	if config == nil {
		return "http://" + f.HTTP, httpClient(nil), err
	}
	return "https://" + f.HTTP, httpClient(config), nil
}

// SQL returns a pool of connections to a database at the frontend.
func (f *Frontend) SQL(database string) (*sql.DB, error) {
	connector, err := security.ToMySQL(f.MySQL, database, f.TLS)
	if err != nil {
		return nil, err
	}
	return sql.OpenDB(connector), nil
}

// httpClient returns a client with connections of its own.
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
