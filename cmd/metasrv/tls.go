package main

import (
	"github.com/spf13/pflag"

	"github.com/metasrv/metasrv/certs"
	"github.com/metasrv/metasrv/server"
)

// addTLSFlags adds the TLS flags. They match etcd's flags, except for --allow-plaintext and
// --peer-cert-allowed-uri.
func addTLSFlags(flags *pflag.FlagSet, cfg *server.Config) {
	flags.StringVar(&cfg.TLS.Cert, "cert-file", "", "`FILE` certificate for the gRPC and the HTTP port, which turns TLS on (default plaintext)")
	flags.StringVar(&cfg.TLS.Key, "key-file", "", "`FILE` private key of --cert-file")
	flags.StringVar(&cfg.TLS.TrustedCA, "trusted-ca-file", "", "`FILE` CA of the clients; with it, clients need a certificate")
	flags.StringVar(&cfg.TLS.CRL, "client-crl-file", "", "`FILE` certificate revocation list of --trusted-ca-file; clients with a revoked certificate are refused")
	flags.BoolVar(&cfg.ClientCertAuth, "client-cert-auth", false, "refuse clients without a certificate; needs --trusted-ca-file")
	addPeerTLSFlags(flags, &cfg.PeerTLS)
	flags.BoolVar(&cfg.PeerClientCertAuth, "peer-client-cert-auth", false, "refuse members without a certificate; needs --peer-trusted-ca-file")
	flags.Var(repeatableListFlag{(*commaListFlag)(&cfg.PeerAllowed.CommonNames)}, "peer-cert-allowed-cn",
		"`NAMES` common names of the certificates of all members, with commas; other certificates are refused at the raft port")
	flags.Var(repeatableListFlag{(*commaListFlag)(&cfg.PeerAllowed.URIs)}, "peer-cert-allowed-uri", "`URIS` like --peer-cert-allowed-cn, for URI names such as SPIFFE IDs")
	flags.BoolVar(&cfg.AllowPlaintext, "allow-plaintext", false,
		"also allow connections without TLS, while a running cluster is switched to TLS member by member")
}

// addPeerTLSFlags adds the flags for the peer TLS certificate, key and CA.
func addPeerTLSFlags(flags *pflag.FlagSet, files *certs.Files) {
	flags.StringVar(&files.Cert, "peer-cert-file", "", "`FILE` certificate for connections between members, which turns TLS on (default plaintext)")
	flags.StringVar(&files.Key, "peer-key-file", "", "`FILE` private key of --peer-cert-file")
	flags.StringVar(&files.TrustedCA, "peer-trusted-ca-file", "", "`FILE` CA of the other members; with it, they need a certificate")
}
