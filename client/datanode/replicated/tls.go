package replicated

import (
	"cmp"
	"crypto/x509"
	"flag"
	"log/slog"
	"net"
	"slices"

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
func (c *Config) RegisterTLSFlags(flags *flag.FlagSet) {
	files := &c.TLS.Files
	flags.StringVar(&files.TrustedCA, "cacert", files.TrustedCA, "`file` with the CA of metasrv, datanodes and frontends, which turns TLS on")
	flags.StringVar(&files.Cert, "cert", files.Cert, "`file` with the certificate of this process")
	flags.StringVar(&files.Key, "key", files.Key, "`file` with the private key of -cert")
	flags.BoolVar(&c.TLS.AllowPlaintext, "allow-plaintext", c.TLS.AllowPlaintext, "also accept callers and datanodes without TLS, during a switch to TLS")
}

// NewClient returns a Client that uses c.Metasrv, c.DialOptions, c.StreamWrites and c.TLS. Its zone
// is the label "zone" in c.Startup.Labels (the flag -labels), c.Labels or METASRV_NODE_LABELS.
func (c *Config) NewClient() (*Client, error) {
	own := *c
	if own.TLS != (TLSConfig{}) {
		if _, err := own.secureOutgoing(nil); err != nil {
			return nil, err
		}
	}
	return newClient(own.Metasrv, own.DialOptions, c.StreamWrites || len(c.DialOptions) == 0, c.zone())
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
	store, err := c.secureOutgoing(nodetls.Identity{Role: nodetls.Datanode, Node: c.ID, Host: host}.CheckServerCert)
	if err != nil {
		return err
	}
	server := nodetls.Server{
		Store: store, AllowPlaintext: c.TLS.AllowPlaintext, Logger: c.Logger,
		PeerServices:  []string{datanodepb.Replication_ServiceDesc.ServiceName},
		AdminServices: []string{datanodepb.Backup_ServiceDesc.ServiceName},
	}
	c.ServerOptions = slices.Concat(c.ServerOptions, server.Options())
	return nil
}

// secureOutgoing applies c.TLS to the connections to metasrv and to datanodes. check validates the
// certificate of this process, and may be nil.
func (c *Config) secureOutgoing(check func(*x509.Certificate) error) (*certs.Store, error) {
	files := c.TLS.Files
	if files.TrustedCA == "" || files.Cert == "" || files.Key == "" {
		return nil, metasrv.InvalidArgument("TLS", "needs -cacert, -cert and -key together")
	}
	store, err := certs.OpenChecked(files, check, cmp.Or(c.Logger, slog.Default()))
	if err != nil {
		return nil, err
	}
	c.Metasrv.TLS = cmp.Or(c.Metasrv.TLS, files)
	c.DialOptions = slices.Concat(c.DialOptions, nodetls.Dialer{Store: store, AllowPlaintext: c.TLS.AllowPlaintext}.Options())
	return store, nil
}
