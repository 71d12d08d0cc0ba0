package replicated

import (
	"cmp"
	"crypto/x509"
	"flag"
	"log/slog"
	"net"
	"slices"

	"google.golang.org/grpc"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/certs"
	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/client/datanode/nodetls"
	datanodepb "github.com/metasrv/metasrv/proto/metasrv/datanode/v1"
)

// TLSConfig secures a datanode or a frontend: see docs/tls.md. Unless it is zero, it replaces the
// transport credentials and the dialer in Config.ServerOptions and Config.DialOptions.
type TLSConfig struct {
	// Files has the CA, the certificate and the key, which are reloaded when they change. It is
	// also the default of Config.Metasrv.TLS.
	Files client.TLSFiles
	// AllowPlaintext also accepts callers and datanodes without TLS, while a cluster is switched.
	AllowPlaintext bool
}

// RegisterTLSFlags defines the flags -cacert, -cert, -key and -allow-plaintext, which set c.TLS.
func (c *Config) RegisterTLSFlags(flags *flag.FlagSet) { c.TLS.registerFlags(flags) }

func (t *TLSConfig) registerFlags(flags *flag.FlagSet) {
	files := &t.Files
	flags.StringVar(&files.TrustedCA, "cacert", files.TrustedCA, "`file` with the CA of metasrv, datanodes and frontends, which turns TLS on")
	flags.StringVar(&files.Cert, "cert", files.Cert, "`file` with the certificate of this process")
	flags.StringVar(&files.Key, "key", files.Key, "`file` with the private key of -cert")
	flags.BoolVar(&t.AllowPlaintext, "allow-plaintext", t.AllowPlaintext, "also accept callers and datanodes without TLS, during a switch to TLS")
}

// secureDatanode applies c.TLS to all connections of a datanode.
func (c *Config) secureDatanode() error {
	if c.TLS == (TLSConfig{}) {
		return nil
	}
	host, _, err := net.SplitHostPort(c.Addr)
	if err != nil {
		return err
	}
	store, err := c.TLS.open(nodetls.Identity{Role: nodetls.Datanode, Node: c.ID, Host: host}.CheckServerCert, c.Logger)
	if err != nil {
		return err
	}
	c.DialOptions = c.TLS.secureOutgoing(store, &c.Metasrv, c.DialOptions)
	server := nodetls.Server{
		Store: store, AllowPlaintext: c.TLS.AllowPlaintext, Logger: c.Logger,
		PeerServices:  []string{datanodepb.Replication_ServiceDesc.ServiceName},
		AdminServices: []string{datanodepb.Backup_ServiceDesc.ServiceName},
	}
	c.ServerOptions = slices.Concat(c.ServerOptions, server.Options())
	return nil
}

// open loads the files. check validates the certificate of this process. Both arguments may be nil.
func (t *TLSConfig) open(check func(*x509.Certificate) error, logger *slog.Logger) (*certs.Store, error) {
	if t.Files.TrustedCA == "" || t.Files.Cert == "" || t.Files.Key == "" {
		return nil, metasrv.InvalidArgument("TLS", "needs -cacert, -cert and -key together")
	}
	return certs.OpenChecked(t.Files, check, cmp.Or(logger, slog.Default()))
}

// secureOutgoing secures the connections to members, and returns the options for those to
// datanodes.
func (t *TLSConfig) secureOutgoing(store *certs.Store, members *client.Config, options []grpc.DialOption) []grpc.DialOption {
	members.TLS = cmp.Or(members.TLS, t.Files)
	return slices.Concat(options, nodetls.Dialer{Store: store, AllowPlaintext: t.AllowPlaintext}.Options())
}
