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

const (
	// roleTimeout limits one retrieval of a role's credentials.
	roleTimeout = 10 * time.Second
	// refreshInterval is the shortest time between the starts of two refreshes in the background.
	refreshInterval = 10 * time.Second
)

// credentialChain provides the keys of the environment or of a profile, or else the credentials of
// a role. Unlike credentials.Chain, it returns the error of a role, and then tries no other role.
// credentials.Credentials serializes its calls.
type credentialChain struct {
	options Options
	keys    *credentials.Credentials
	// role is the source of cached, or nil.
	role   *role
	cached credentials.Value
	// refresh gets the result of the refresh that began at refreshedAt. It is nil once that is
	// read.
	refresh     chan refreshResult
	refreshedAt time.Time
}

// refreshResult has the credentials of a role, unless err is set.
type refreshResult struct {
	role  *role
	value credentials.Value
	err   error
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

// RetrieveWithCredContext returns empty credentials if no source is configured. It waits for a
// role only if it has no valid credentials.
func (c *credentialChain) RetrieveWithCredContext(cc *credentials.CredContext) (credentials.Value, error) {
	c.collectRefresh()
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
	if time.Now().Before(c.cached.Expiration) { // the refresh begins before the expiry
		c.startRefresh(r)
		return c.cached, nil
	}
	fresh, err := r.retrieve(cmp.Or(cc.Context, context.Background()))
	if err != nil {
		return credentials.Value{}, fmt.Errorf("%s: %w. %s", r.name, err, r.advice)
	}
	c.role = r
	c.cached = fresh
	c.refresh = nil // its result would be older
	return fresh, nil
}

// startRefresh retrieves credentials in the background, unless a refresh runs or has just begun.
// The goroutine ends within roleTimeout.
func (c *credentialChain) startRefresh(r *role) {
	if c.refresh != nil || time.Since(c.refreshedAt) < refreshInterval {
		return
	}
	done := make(chan refreshResult, 1)
	c.refresh = done
	c.refreshedAt = time.Now()
	go func() {
		value, err := r.retrieve(context.Background())
		done <- refreshResult{r, value, err}
	}()
}

// collectRefresh caches the result of a refresh that has ended. It drops an error, because the
// first retrieval after the expiry returns its own.
func (c *credentialChain) collectRefresh() {
	select {
	case result := <-c.refresh:
		c.refresh = nil
		if result.err == nil {
			c.role = result.role
			c.cached = result.value
		}
	default:
	}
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
