package bucket

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net/url"
	"os"
	"strings"

	"github.com/minio/minio-go/v7/pkg/credentials"
)

const defaultEndpoint = "https://s3.amazonaws.com"

// endpoint is the URL of an S3-compatible server. Errors never quote the whole URL, because it may
// contain a secret.
type endpoint struct {
	url *url.URL
	// envVar is the environment variable that sets the URL.
	envVar string
}

func endpointFromEnv() (endpoint, error) {
	variable := endpointEnvVar("S3")
	u, err := urlFromEnv(variable, defaultEndpoint)
	return endpoint{u, variable}, err
}

// endpointEnvVar returns the variable that has the URL of an AWS service.
func endpointEnvVar(service string) string {
	if own := "AWS_ENDPOINT_URL_" + service; os.Getenv(own) != "" {
		return own
	}
	return "AWS_ENDPOINT_URL"
}

func urlFromEnv(variable, fallback string) (*url.URL, error) {
	u, err := url.Parse(cmp.Or(os.Getenv(variable), fallback))
	if err != nil || u.Host == "" || u.Scheme != "http" && u.Scheme != "https" {
		return nil, fmt.Errorf("%s is not an HTTP or HTTPS URL; write a URL such as https://s3.example.org", variable)
	}
	return u, nil
}

func regionFromEnv() string { return cmp.Or(os.Getenv("AWS_REGION"), os.Getenv("AWS_DEFAULT_REGION")) }

// validate rejects a URL with user info, a query, a fragment or a path, which the S3 client would
// silently ignore. A path equal to bucket is harmless, and is allowed.
func (e endpoint) validate(bucket string) error {
	switch path := strings.Trim(e.url.Path, "/"); {
	case e.url.User != nil:
		return fmt.Errorf("%s has a user name or a password; move them to AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY", e.envVar)
	case e.url.RawQuery != "" || e.url.Fragment != "":
		return fmt.Errorf("%s has a query or a fragment, which is not supported; write %s://%s", e.envVar, e.url.Scheme, e.url.Host)
	case path != "" && path != bucket:
		return fmt.Errorf("%s has the path %q, which is not supported; write %s://%s, and name the bucket and the prefix in s3://BUCKET/PREFIX",
			e.envVar, e.url.Path, e.url.Scheme, e.url.Host)
	}
	return nil
}

// CheckConfig validates the endpoint and checks that credentials are set. Call it before each
// operation. Open doesn't, so that a misconfigured bucket doesn't keep a member from starting.
func (b *Bucket) CheckConfig(ctx context.Context) error {
	if err := b.endpoint.validate(b.Name); err != nil {
		return err
	}
	request := b.Client.CredContext()
	request.Context = ctx
	c, err := b.creds.GetWithContext(request)
	switch profile := os.Getenv("AWS_PROFILE"); {
	case err != nil:
		return fmt.Errorf("credentials for %s: %w", b, err)
	case c.AccessKeyID != "" && c.SecretAccessKey != "":
		return nil
	case c.AccessKeyID != "" || c.SecretAccessKey != "":
		return fmt.Errorf("the credentials for %s are incomplete: AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY are needed together", b)
	case profile != "":
		return fmt.Errorf("%s: AWS_PROFILE is %q: %w", b, profile, profileError(profile))
	}
	return fmt.Errorf("there are no credentials for %s: set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or name a file in AWS_SHARED_CREDENTIALS_FILE. "+
		"To use the instance's role, set "+instanceRoleEnvVar+"=true. "+
		"AWS_PROFILE is not set, and the default profile can't be used: %w", b, profileError("default"))
}

// profileError returns the reason why the given AWS profile yields no credentials. It reloads the
// profile, because the client's credential chain discards the error.
func profileError(profile string) error {
	keys := cmp.Or(os.Getenv("AWS_SHARED_CREDENTIALS_FILE"), "~/.aws/credentials")
	config := cmp.Or(os.Getenv("AWS_CONFIG_FILE"), "~/.aws/config")
	_, err := (&credentials.FileAWSCredentials{Profile: profile}).RetrieveWithCredContext(nil)
	switch _, unreadable := errors.AsType[*fs.PathError](err); {
	case err == nil:
		return errors.New("the profile has no aws_access_key_id and aws_secret_access_key")
	case unreadable:
		return err
	case err.Error() == fmt.Sprintf("section %q does not exist", profile):
		return fmt.Errorf("the profile is in neither %s nor %s; its heading must be [%s] in the first file, or [profile %[3]s] in the second", keys, config, profile)
	}
	// Truncate the message, because a syntax error quotes the offending line, which may contain the
	// secret key.
	reason := err.Error()
	if i := strings.IndexAny(reason, `:"`); i > 0 {
		reason = reason[:i]
	}
	return fmt.Errorf("%s; check the profile in %s and %s", strings.TrimSpace(reason), keys, config)
}
