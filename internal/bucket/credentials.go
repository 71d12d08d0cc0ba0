package bucket

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"
)

// roleTimeout limits one retrieval of a role's credentials.
const roleTimeout = 10 * time.Second

// credentialChain provides the keys of the environment or of a profile, or else the credentials of
// a role. Unlike credentials.Chain, it returns the error of a role, and then tries no other role.
// credentials.Credentials serializes its calls.
type credentialChain struct {
	options Options
	keys    *credentials.Credentials
	// role is the source of cached, or nil.
	role   *role
	cached credentials.Value
}

func newCredentials(o Options) *credentials.Credentials {
	keys := credentials.NewChainCredentials([]credentials.Provider{&credentials.EnvAWS{}, &credentials.FileAWSCredentials{}})
	return credentials.New(&credentialChain{options: o, keys: keys})
}

// IsExpired returns true, because each source has its own cache.
func (c *credentialChain) IsExpired() bool { return true }

func (c *credentialChain) Retrieve() (credentials.Value, error) {
	return c.RetrieveWithCredContext(&credentials.CredContext{})
}

// RetrieveWithCredContext returns empty credentials if no source is configured.
func (c *credentialChain) RetrieveWithCredContext(cc *credentials.CredContext) (credentials.Value, error) {
	if c.role != nil && !c.role.provider.IsExpired() {
		return c.cached, nil
	}
	keys, err := c.keys.GetWithContext(cc)
	if err != nil || keys.AccessKeyID != "" || keys.SecretAccessKey != "" || os.Getenv("AWS_PROFILE") != "" {
		return keys, err
	}
	r, err := roleFromEnv(c.options)
	if r == nil {
		return keys, err
	}
	switch fresh, err := r.retrieve(cmp.Or(cc.Context, context.Background())); {
	case err == nil:
		c.role, c.cached = r, fresh
	case time.Now().After(c.cached.Expiration): // the refresh begins before the expiry
		return credentials.Value{}, fmt.Errorf("%s: %w. %s", r.name, err, r.advice)
	}
	return c.cached, nil
}

// retrieve requests new credentials. It reads token files anew, because they are rotated.
func (r *role) retrieve(ctx context.Context) (credentials.Value, error) {
	transport, err := minio.DefaultTransport(true)
	if err != nil {
		return credentials.Value{}, err
	}
	defer transport.CloseIdleConnections()
	if !r.usesProxy {
		transport.Proxy = nil
	}
	client := &http.Client{Transport: transport, CheckRedirect: func(*http.Request, []*http.Request) error {
		return errors.New("the service responds with a redirect, which could disclose the token")
	}}
	ctx, cancel := context.WithTimeoutCause(ctx, roleTimeout, fmt.Errorf("no response within %s", roleTimeout))
	defer cancel()
	value, err := r.provider.RetrieveWithCredContext(&credentials.CredContext{Client: client, Context: ctx})
	if failed, ok := errors.AsType[*url.Error](err); ok {
		return value, failed.Err // the URL may contain a secret
	}
	if err == nil && (value.AccessKeyID == "" || value.SecretAccessKey == "") {
		return value, errors.New("the response has no credentials")
	}
	return value, err
}
