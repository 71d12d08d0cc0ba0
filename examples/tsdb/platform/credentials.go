package main

import (
	"flag"

	"github.com/metasrv/metasrv/client"
)

// credentials holds the paths of the token, certificate and key used to authenticate to metasrv.
type credentials struct{ tokenFile, cert, key string }

// registerFlags defines the flags token-file, cert and key with the given prefix. owner describes
// whose credentials they are, for the help text.
func (a *credentials) registerFlags(prefix, owner string) {
	flag.StringVar(&a.tokenFile, prefix+"token-file", "", "file with the token of "+owner+", if the members run with --auth")
	flag.StringVar(&a.cert, prefix+"cert", "", "certificate of "+owner+", if the members ask for one")
	flag.StringVar(&a.key, prefix+"key", "", "private key of -"+prefix+"cert")
}

// config returns a client configuration that uses these credentials.
func (a *credentials) config(ca string, allowPlaintextToken bool) client.Config {
	return client.Config{
		TLS:       client.TLSFiles{TrustedCA: ca, Cert: a.cert, Key: a.key},
		TokenFile: a.tokenFile, AllowPlaintextToken: allowPlaintextToken,
	}
}

// environment returns the TSDB_* variables that pass these credentials to a tsdb process. Unset
// paths are included as empty variables, to override inherited values.
func (a *credentials) environment(ca string, allowPlaintextToken bool) []string {
	variables := []string{"TSDB_CACERT=" + ca, "TSDB_CERT=" + a.cert, "TSDB_KEY=" + a.key, "TSDB_TOKEN_FILE=" + a.tokenFile}
	if allowPlaintextToken {
		variables = append(variables, "TSDB_ALLOW_PLAINTEXT_TOKEN=true")
	}
	return variables
}
