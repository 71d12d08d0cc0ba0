package main

import (
	"log/slog"
	"strings"

	"github.com/spf13/pflag"
	"google.golang.org/grpc"

	"github.com/metasrv/metasrv/certs"
	"github.com/metasrv/metasrv/client"
)

// Environment variables with the paths of the TLS files.
const (
	caVariable   = "METACTL_CACERT"
	certVariable = "METACTL_CERT"
	keyVariable  = "METACTL_KEY"
)

// tlsFlags registers the TLS flags, which are named as in etcdctl.
func (a *app) tlsFlags(flags *pflag.FlagSet, getenv func(string) string) {
	flags.StringVar(&a.tls.TrustedCA, "cacert", getenv(caVariable), "`FILE` CA of the members, which turns TLS on (environment: "+caVariable+")")
	flags.StringVar(&a.tls.Cert, "cert", getenv(certVariable), "`FILE` your certificate, if the members ask for one (environment: "+certVariable+")")
	flags.StringVar(&a.tls.Key, "key", getenv(keyVariable), "`FILE` private key of --cert (environment: "+keyVariable+")")
}

// openSecurity loads the TLS files, and builds the gRPC dial options and the HTTPS configuration.
func (a *app) openSecurity() error {
	if (a.tls.Cert == "") != (a.tls.Key == "") {
		return usagef("--cert and --key are needed together")
	}
	var err error
	if a.security, err = a.config().SecurityOptions(); err != nil {
		return usagef("%s", strings.TrimPrefix(err.Error(), "client config: TLS: "))
	}
	if a.tls.IsZero() {
		return nil
	}
	store, err := certs.Open(a.tls, discardLogger)
	if err != nil {
		return usagef("%v", err)
	}
	a.https = store.Client("") // the server name is set per request
	return nil
}

// connect dials endpoint directly. It bypasses gRPC resolvers and proxies, which could route to a
// different member.
func (a *app) connect(endpoint string) (*grpc.ClientConn, error) {
	return grpc.NewClient("passthrough:///"+endpoint,
		append(a.security[:len(a.security):len(a.security)], grpc.WithNoProxy(), grpc.WithDisableServiceConfig())...)
}

// config returns the client configuration that the global flags describe.
func (a *app) config() client.Config {
	return client.Config{
		Endpoints: a.endpoints, Logger: discardLogger, TLS: a.tls,
		Token: a.caller.token, TokenFile: a.caller.file, AllowPlaintextToken: a.caller.allowPlaintext,
	}
}

// client returns a client of the cluster.
func (a *app) client() (*client.Client, error) { return client.New(a.config()) }

// discardLogger silences the client library, because metactl prints its own error explanations.
var discardLogger = slog.New(slog.DiscardHandler)
