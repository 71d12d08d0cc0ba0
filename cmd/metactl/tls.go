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
	caFileEnvVar   = "METACTL_CACERT"
	certFileEnvVar = "METACTL_CERT"
	keyFileEnvVar  = "METACTL_KEY"
)

// addTLSFlags registers the TLS flags, which are named as in etcdctl.
func (a *app) addTLSFlags(flags *pflag.FlagSet, getenv func(string) string) {
	flags.StringVar(&a.tls.TrustedCA, "cacert", getenv(caFileEnvVar), "`FILE` CA of the members, which turns TLS on (environment: "+caFileEnvVar+")")
	flags.StringVar(&a.tls.Cert, "cert", getenv(certFileEnvVar), "`FILE` your certificate, if the members ask for one (environment: "+certFileEnvVar+")")
	flags.StringVar(&a.tls.Key, "key", getenv(keyFileEnvVar), "`FILE` private key of --cert (environment: "+keyFileEnvVar+")")
}

// loadCredentials loads the TLS files, and builds the gRPC dial options and the HTTPS
// configuration.
func (a *app) loadCredentials() error {
	if (a.tls.Cert == "") != (a.tls.Key == "") {
		return usagef("--cert and --key are needed together")
	}
	var err error
	if a.dialOptions, err = a.clientConfig().SecurityOptions(); err != nil {
		return usagef("%s", strings.TrimPrefix(err.Error(), "client config: TLS: "))
	}
	if a.tls.IsZero() {
		return nil
	}
	store, err := certs.Open(a.tls, discardLogger)
	if err != nil {
		return usagef("%v", err)
	}
	a.httpsConfig = store.Client("") // the server name is set per request
	return nil
}

// connect dials endpoint directly. It bypasses gRPC resolvers and proxies, which could route to a
// different member.
func (a *app) connect(endpoint string) (*grpc.ClientConn, error) {
	return grpc.NewClient("passthrough:///"+endpoint,
		append(a.dialOptions[:len(a.dialOptions):len(a.dialOptions)], grpc.WithNoProxy(), grpc.WithDisableServiceConfig())...)
}

// clientConfig returns the client configuration that the global flags describe.
func (a *app) clientConfig() client.Config {
	return client.Config{
		Endpoints: a.endpoints, Logger: discardLogger, TLS: a.tls,
		Token: a.credential.token, TokenFile: a.credential.file, AllowPlaintextToken: a.credential.allowPlaintext,
	}
}

// newClient returns a client of the cluster.
func (a *app) newClient() (*client.Client, error) { return client.New(a.clientConfig()) }

// discardLogger silences the client library, because metactl prints its own error explanations.
var discardLogger = slog.New(slog.DiscardHandler)
