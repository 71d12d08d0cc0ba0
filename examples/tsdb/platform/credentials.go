package main

import (
	"flag"

	"github.com/metasrv/metasrv/client"
)

// credentials has the files with which a process authenticates to metasrv.
type credentials struct{ tokenFile, cert, key string }

// register adds the flags for a process. The flags of tsdb have the same names, after the prefix.
func (a *credentials) register(prefix, of string) {
	flag.StringVar(&a.tokenFile, prefix+"token-file", "", "file with the token of "+of+", if the members run with --auth")
	flag.StringVar(&a.cert, prefix+"cert", "", "certificate of "+of+", if the members ask for one")
	flag.StringVar(&a.key, prefix+"key", "", "private key of -"+prefix+"cert")
}

// config returns the configuration of a client with these files.
func (a *credentials) config(ca string, allowPlaintextToken bool) client.Config {
	return client.Config{
		TLS:       client.TLSFiles{TrustedCA: ca, Cert: a.cert, Key: a.key},
		TokenFile: a.tokenFile, AllowPlaintextToken: allowPlaintextToken,
	}
}

// environment returns the variables that pass these files to a tsdb process. Empty variables
// override inherited values.
func (a *credentials) environment(ca string, allowPlaintextToken bool) []string {
	variables := []string{"TSDB_CACERT=" + ca, "TSDB_CERT=" + a.cert, "TSDB_KEY=" + a.key, "TSDB_TOKEN_FILE=" + a.tokenFile}
	if allowPlaintextToken {
		variables = append(variables, "TSDB_ALLOW_PLAINTEXT_TOKEN=true")
	}
	return variables
}
