package security

import (
	"context"
	"crypto/tls"
	"database/sql/driver"
	"fmt"
	"net"
	"net/http"
	"sync/atomic"

	"github.com/go-sql-driver/mysql"

	"github.com/metasrv/metasrv/certs"
	"github.com/metasrv/metasrv/certs/web"
	"github.com/metasrv/metasrv/client"
)

// MySQLTLSConfig returns the TLS configuration of a frontend's MySQL server, or nil if TLS is off.
// required reports whether plaintext clients must be rejected.
func (n *Node) MySQLTLSConfig() (config *tls.Config, required bool) {
	if !n.servesTLS() {
		return nil, false
	}
	if n.config.AllowPlaintext {
		// Make client certificates optional. Many MySQL clients upgrade to TLS whenever it is
		// offered, and never fall back to plaintext. Requiring a certificate would lock out those
		// that have none.
		return certs.PerConnection(n.clientFacingCerts.ServerWithOptionalClientCert), false
	}
	return certs.PerConnection(n.clientFacingCerts.Server), true
}

// FrontendClientTLS returns the client TLS configuration for the frontend at addr, or nil if files
// is zero.
func FrontendClientTLS(addr string, files client.TLSFiles) (*tls.Config, error) {
	if files.IsZero() {
		return nil, nil
	}
	host, _, err := net.SplitHostPort(addr)
	if err != nil {
		return nil, fmt.Errorf("%q is not host:port", addr)
	}
	store, err := certs.Open(files, nil)
	if err != nil {
		return nil, err
	}
	return store.ClientForServerRole(Frontend, host), nil
}

// NewMySQLConnector returns a connector for the given database on the frontend at addr. It uses TLS
// unless files is zero.
func NewMySQLConnector(addr, database string, files client.TLSFiles) (driver.Connector, error) {
	config := mysql.NewConfig()
	config.User, config.Net, config.Addr, config.DBName, config.Logger = "root", "tcp", addr, database, &mysql.NopLogger{}
	var err error
	if config.TLS, err = FrontendClientTLS(addr, files); err != nil {
		return nil, err
	}
	connector, err := mysql.NewConnector(config)
	if err != nil || config.TLS == nil {
		return connector, err
	}
	return encryptedConnector{connector, config}, nil
}

// encryptedConnector adds the cause of a TLS handshake failure to the returned error. The MySQL
// driver only logs the cause, and returns "invalid connection".
type encryptedConnector struct {
	driver.Connector
	config *mysql.Config
}

// Connect opens a connection.
func (c encryptedConnector) Connect(ctx context.Context) (driver.Conn, error) {
	config, logged := c.config.Clone(), &firstErrorLogger{}
	config.Logger = logged
	connector, err := mysql.NewConnector(config)
	if err != nil {
		return nil, err
	}
	conn, err := connector.Connect(ctx)
	switch cause := logged.Load(); {
	case err == nil || cause == nil:
		return conn, err
	case certs.IsAlert(*cause):
		return nil, fmt.Errorf("%w: the frontend needs a valid client certificate (--cert, --key): %w", err, *cause)
	default: // a TCP reset can arrive before the TLS alert
		return nil, fmt.Errorf("%w: %w; if the frontend asks for a client certificate, it is missing, expired or of another CA", err, *cause)
	}
}

// firstErrorLogger is a mysql.Logger that records the first logged error and prints nothing.
type firstErrorLogger struct{ atomic.Pointer[error] }

// Print implements mysql.Logger. It records the first error that it receives.
func (f *firstErrorLogger) Print(values ...any) {
	for _, v := range values {
		if err, is := v.(error); is {
			f.CompareAndSwap(nil, &err)
		}
	}
}

// ServeHTTP runs a frontend's HTTP server until it is closed. healthPath requires no client
// certificate, because health probes don't send one.
func (n *Node) ServeHTTP(server *http.Server, l net.Listener, healthPath string) error {
	if !n.servesTLS() {
		return server.Serve(l)
	}
	if n.config.AllowPlaintext {
		return web.ServeTLSOrPlaintext(server, l, n.clientFacingCerts)
	}
	if n.config.ClientCA != "" {
		server.Handler = web.NeedCertificate(server.Handler, func(path string) bool { return path == healthPath })
	}
	return web.Serve(server, l, n.clientFacingCerts)
}
