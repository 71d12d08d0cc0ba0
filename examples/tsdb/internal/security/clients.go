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

// MySQL returns the TLS configuration for the MySQL clients of a frontend. It is nil if the
// frontend doesn't encrypt. required says that clients must switch to TLS.
func (n *Node) MySQL() (config *tls.Config, required bool) {
	if !n.servesTLS() {
		return nil, false
	}
	if n.config.AllowPlaintext {
		// Many MySQL clients use TLS as soon as a server offers it, also without a certificate.
		// They don't fall back to plaintext.
		return certs.PerConnection(n.clients.ServerIfGiven), false
	}
	return certs.PerConnection(n.clients.Server), true
}

// ToFrontend returns the configuration of a client for encrypted connections to the frontend at an
// address. It is nil if there are no files.
func ToFrontend(addr string, files client.TLSFiles) (*tls.Config, error) {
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
	return store.ClientOf(Frontend, host), nil
}

// ToMySQL returns how to connect to a database at the frontend with this address. Connections are
// encrypted if there are files.
func ToMySQL(addr, database string, files client.TLSFiles) (driver.Connector, error) {
	config := mysql.NewConfig()
	config.User, config.Net, config.Addr, config.DBName, config.Logger = "root", "tcp", addr, database, &mysql.NopLogger{}
	var err error
	if config.TLS, err = ToFrontend(addr, files); err != nil {
		return nil, err
	}
	connector, err := mysql.NewConnector(config)
	if err != nil || config.TLS == nil {
		return connector, err
	}
	return encryptedConnector{connector, config}, nil
}

// encryptedConnector says why a frontend has refused a certificate. The driver only logs the cause,
// and returns "invalid connection".
type encryptedConnector struct {
	driver.Connector
	config *mysql.Config
}

// Connect opens a connection.
func (c encryptedConnector) Connect(ctx context.Context) (driver.Conn, error) {
	config, logged := c.config.Clone(), &firstError{}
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
	default: // a reset can overtake the alert
		return nil, fmt.Errorf("%w: %w; if the frontend asks for a client certificate, it is missing, expired or of another CA", err, *cause)
	}
}

// firstError is a logger that keeps the first error, and prints nothing.
type firstError struct{ atomic.Pointer[error] }

// Print keeps the first error among the values.
func (f *firstError) Print(values ...any) {
	for _, v := range values {
		if err, is := v.(error); is {
			f.CompareAndSwap(nil, &err)
		}
	}
}

// ServeHTTP serves HTTP clients of a frontend until the server is closed. healthPath needs no
// certificate, because platforms send none with health checks.
func (n *Node) ServeHTTP(server *http.Server, l net.Listener, healthPath string) error {
	if !n.servesTLS() {
		return server.Serve(l)
	}
	if n.config.AllowPlaintext {
		return web.ServeEither(server, l, n.clients)
	}
	if n.config.ClientCA != "" {
		server.Handler = web.NeedCertificate(server.Handler, func(path string) bool { return path == healthPath })
	}
	return web.Serve(server, l, n.clients)
}
