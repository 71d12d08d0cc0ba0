package ctl

import (
	"context"
	"log/slog"
	"strings"

	"github.com/spf13/pflag"
	"google.golang.org/grpc"

	"github.com/metasrv/metasrv/certs"
	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/client/datanode/nodetls"
	"github.com/metasrv/metasrv/cmd/metactl/internal/probe"
	"github.com/metasrv/metasrv/cmd/metactl/internal/usage"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// Environment variables with the paths of the TLS files.
const (
	caFileEnvVar   = "METACTL_CACERT"
	certFileEnvVar = "METACTL_CERT"
	keyFileEnvVar  = "METACTL_KEY"
)

// addTLSFlags registers the TLS flags, which are named as in etcdctl.
func (e *Env) addTLSFlags(flags *pflag.FlagSet, getenv func(string) string) {
	flags.StringVar(&e.tls.TrustedCA, "cacert", getenv(caFileEnvVar), "`FILE` CA of the members, which turns TLS on (environment: "+caFileEnvVar+")")
	flags.StringVar(&e.tls.Cert, "cert", getenv(certFileEnvVar), "`FILE` your certificate, if the members ask for one (environment: "+certFileEnvVar+")")
	flags.StringVar(&e.tls.Key, "key", getenv(keyFileEnvVar), "`FILE` private key of --cert (environment: "+keyFileEnvVar+")")
}

// loadCredentials loads the TLS files, and builds the gRPC dial options and the HTTPS
// configuration.
func (e *Env) loadCredentials() error {
	if (e.tls.Cert == "") != (e.tls.Key == "") {
		return usage.Errorf("--cert and --key are needed together")
	}
	var err error
	if e.dialOptions, err = e.ClientConfig().SecurityOptions(); err != nil {
		return usage.Errorf("%s", strings.TrimPrefix(err.Error(), "client config: TLS: "))
	}
	if e.tls.IsZero() {
		return nil
	}
	store, err := certs.Open(e.tls, discardLogger)
	if err != nil {
		return usage.Errorf("%v", err)
	}
	e.HTTPSConfig = store.Client("") // the server name is set per request
	return nil
}

// Connect dials endpoint directly. It bypasses gRPC resolvers and proxies, which could route to a
// different member.
func (e *Env) Connect(endpoint string) (*grpc.ClientConn, error) {
	return grpc.NewClient("passthrough:///"+endpoint,
		append(e.dialOptions[:len(e.dialOptions):len(e.dialOptions)], grpc.WithNoProxy(), grpc.WithDisableServiceConfig())...)
}

// DatanodeOptions returns the dial options for datanodes, with the TLS files of the global flags.
func (e *Env) DatanodeOptions(allowPlaintext bool) (_ []grpc.DialOption, err error) {
	dialer := nodetls.Dialer{AllowPlaintext: allowPlaintext}
	if !e.tls.IsZero() {
		dialer.Store, err = certs.Open(e.tls, discardLogger)
	}
	return dialer.Options(), err
}

// ClientConfig returns the client configuration that the global flags describe.
func (e *Env) ClientConfig() client.Config {
	return client.Config{
		Endpoints: e.Endpoints, Logger: discardLogger, TLS: e.tls,
		Token: e.credential.token, TokenFile: e.credential.file, AllowPlaintextToken: e.credential.allowPlaintext,
	}
}

// NewClient returns a client of the cluster.
func (e *Env) NewClient() (*client.Client, error) { return client.New(e.ClientConfig()) }

// discardLogger silences the client library, because metactl prints its own error explanations.
var discardLogger = slog.New(slog.DiscardHandler)

// Prober returns a prober for the endpoints.
func (e *Env) Prober() probe.Prober { return probe.Prober{Endpoints: e.Endpoints, Connect: e.Connect} }

// WithClientTimeout calls f with a client of the cluster. The whole call is limited by e.Timeout.
func (e *Env) WithClientTimeout(ctx context.Context, f func(context.Context, *client.Client) error) error {
	ctx, cancel := context.WithTimeout(ctx, e.Timeout)
	defer cancel()
	return e.WithClient(ctx, f)
}

// CheckReachable returns an error if no endpoint accepts a connection in time.
func (e *Env) CheckReachable(ctx context.Context) error {
	_, err := WithTimeout(ctx, e.Timeout, func(ctx context.Context) (any, error) { return nil, probe.DialAny(ctx, e.Endpoints) })
	return err
}

// WithClient calls f with a cluster client. e.Timeout applies only to connecting, not to f.
func (e *Env) WithClient(ctx context.Context, f func(context.Context, *client.Client) error) error {
	if err := e.CheckReachable(ctx); err != nil {
		return err
	}
	c, err := e.NewClient()
	if err != nil {
		return err
	}
	defer c.Close()
	return f(ctx, c)
}

// ReadHeader returns the request header for reads, with the read level that --stale selects.
func (e *Env) ReadHeader() *metasrvpb.RequestHeader {
	h := &metasrvpb.RequestHeader{}
	if e.Stale {
		h.ReadLevel = metasrvpb.ReadLevel_READ_LEVEL_STALE
	}
	return h
}
