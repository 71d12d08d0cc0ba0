package ctl

import (
	"os"
	"strconv"
	"strings"

	"github.com/spf13/pflag"

	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/cmd/metactl/internal/usage"
	"github.com/metasrv/metasrv/internal/tokentext"
)

// Environment variables for the auth token. Flags take precedence.
const (
	tokenEnvVar     = "METACTL_TOKEN"
	TokenFileEnvVar = "METACTL_TOKEN_FILE"
	// plaintextTokenEnvVar is the environment variable for --allow-plaintext-token.
	plaintextTokenEnvVar = "METACTL_ALLOW_PLAINTEXT_TOKEN"
)

// credential is the token with which metactl authenticates.
type credential struct {
	token, file string
	// allowPlaintext permits sending the token to remote hosts without TLS.
	allowPlaintext bool
	plaintextFlag  *pflag.Flag
}

func (c *credential) addFlags(flags *pflag.FlagSet) {
	flags.StringVar(&c.token, "token", "",
		"`TOKEN` token of the caller (environment: "+tokenEnvVar+"). Other users of this machine can see the flag, so prefer --token-file")
	flags.StringVar(&c.file, "token-file", "", "`FILE` file with the token of the caller (environment: "+TokenFileEnvVar+")")
	flags.BoolVar(&c.allowPlaintext, "allow-plaintext-token", false,
		"send the token to other machines without encryption, where others on the network can read it (environment: "+plaintextTokenEnvVar+")")
	c.plaintextFlag = flags.Lookup("allow-plaintext-token")
}

// resolve fills unset token flags from the environment, and validates the token.
func (c *credential) resolve(getenv func(string) string) error {
	if c.token == "" && c.file == "" {
		c.token, c.file = getenv(tokenEnvVar), getenv(TokenFileEnvVar)
	}
	if text := getenv(plaintextTokenEnvVar); text != "" && !c.plaintextFlag.Changed {
		allowed, err := strconv.ParseBool(text)
		if err != nil {
			return usage.Errorf("%s is %q, but must be true or false", plaintextTokenEnvVar, text)
		}
		c.allowPlaintext = allowed
	}
	if c.token != "" && c.file != "" {
		return usage.Errorf("the token and a file with the token are both given; name one of them")
	}
	if err := c.readTokenFromPipe(); err != nil {
		return err
	}
	if err := client.ValidateToken(c.token); err != nil {
		return usage.Errorf("the token %s", strings.TrimPrefix(err.Error(), "Token: "))
	}
	return nil
}

// readTokenFromPipe loads the token up front if its file is a pipe or device, such as /dev/stdin.
// Regular files are left to the client library, which reloads them when they change.
func (c *credential) readTokenFromPipe() error {
	if c.file == "" {
		return nil
	}
	if info, err := os.Stat(c.file); err != nil || info.Mode().IsRegular() || info.IsDir() {
		return nil // the client library reports file errors
	}
	text, err := os.ReadFile(c.file)
	if err != nil {
		return usage.Errorf("token file: %v", err)
	}
	if c.token = tokentext.FromFile(text); c.token == "" {
		return usage.Errorf("the token file %s is empty", c.file)
	}
	c.file = ""
	return nil
}
