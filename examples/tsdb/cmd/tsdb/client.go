package main

import (
	"fmt"

	"github.com/spf13/pflag"

	"github.com/metasrv/metasrv/client"
)

// addMetasrvClientFlags adds the flags for a node's certificates and token. They have the same
// names as in metactl.
func addMetasrvClientFlags(flags *pflag.FlagSet, c *client.Config, allowPlaintext *bool) {
	flags.StringVar(&c.TLS.TrustedCA, "cacert", "", "CA of the metasrv members, datanodes and frontends, which turns TLS on (default plaintext)")
	flags.StringVar(&c.TLS.Cert, "cert", "", `certificate of this process, for metasrv and other nodes; if it was created with "metactl cert create-client --host",
this process also serves with it`)
	flags.StringVar(&c.TLS.Key, "key", "", "private key of --cert")
	flags.BoolVar(allowPlaintext, "allow-plaintext", false, "also accept connections without TLS, and call datanodes without TLS, while a running database is switched to TLS")
	flags.StringVar(&c.Token, "token", "", "token for metasrv, if its members run with --auth; other users of this machine can see it, so prefer --token-file")
	flags.StringVar(&c.TokenFile, "token-file", "", "file with the token for metasrv, which is read again when it changes")
	flags.BoolVar(&c.AllowPlaintextToken, "allow-plaintext-token", false,
		"send the token to other machines without encryption, where others on the network can read it")
}

// addTLSFlags adds the TLS flags for commands that connect to a frontend.
func addTLSFlags(flags *pflag.FlagSet, files *client.TLSFiles) {
	flags.StringVar(&files.TrustedCA, "cacert", "", "CA of the frontend, which turns TLS on (default plaintext)")
	flags.StringVar(&files.Cert, "cert", "", "certificate of this client, if the frontend asks for one")
	flags.StringVar(&files.Key, "key", "", "private key of --cert")
}

// checkClientConfig validates the metasrv client flags, and checks that the certificate and token
// files are readable. It doesn't check the endpoints.
func checkClientConfig(c client.Config) error {
	c.Endpoints = []string{"127.0.0.1:1"}
	err := c.Validate()
	if err == nil {
		_, err = c.SecurityOptions()
	}
	if err != nil {
		return &usageError{fmt.Errorf("flags for metasrv: %w", err)}
	}
	return nil
}
