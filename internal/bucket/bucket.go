// Package bucket opens S3-compatible buckets for backups and for shared stores. It owns the syntax
// of locations, the AWS environment variables and the sources of credentials.
package bucket

import (
	"errors"
	"fmt"
	"path"
	"strings"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"
)

// Scheme begins the location of a bucket.
const Scheme = "s3://"

// Options configures a Bucket.
type Options struct {
	// InstanceRole says whether a bucket without other credentials may query the instance metadata
	// service. If it is nil, only METASRV_BACKUP_INSTANCE_ROLE=true allows that.
	InstanceRole *bool
	// MaxAttempts is the maximum number of attempts per request.
	MaxAttempts int
}

// Bucket is a prefix in a bucket, with a client for it.
type Bucket struct {
	Client *minio.Client
	Name   string
	// Prefix is empty, or ends with a slash.
	Prefix string

	creds    *credentials.Credentials
	endpoint endpoint
}

// Open returns the bucket at a location such as s3://bucket/prefix. The endpoint, region and
// credentials come from the standard AWS environment variables and files. It sends no request.
func Open(location string, o Options) (*Bucket, error) {
	name, prefix, _ := strings.Cut(strings.TrimPrefix(location, Scheme), "/")
	if name == "" {
		return nil, fmt.Errorf("%q names no bucket; write s3://BUCKET/PREFIX", location)
	}
	if strings.Contains(name, "@") {
		return nil, errors.New("the location has a name or a password before the bucket; write s3://BUCKET/PREFIX, and put the credentials in AWS_* variables")
	}
	if prefix = strings.Trim(prefix, "/"); prefix != "" {
		prefix += "/"
	}
	endpoint, err := endpointFromEnv()
	if err != nil {
		return nil, err
	}
	secure := endpoint.url.Scheme == "https"
	transport, err := minio.DefaultTransport(secure)
	if err != nil {
		return nil, err
	}
	transport.MaxIdleConnsPerHost = transport.MaxIdleConns // each busy region has a request in flight
	creds := newCredentials(o)
	client, err := minio.New(endpoint.url.Host, &minio.Options{
		Creds: creds, Secure: secure, Transport: transport, Region: regionFromEnv(), MaxRetries: o.MaxAttempts,
	})
	if err != nil {
		return nil, fmt.Errorf("%s: %w", location, err)
	}
	return &Bucket{Client: client, Name: name, Prefix: prefix, creds: creds, endpoint: endpoint}, nil
}

// String returns the location.
func (b *Bucket) String() string { return Scheme + path.Join(b.Name, b.Prefix) }

// AnnotateError adds the location and advice for the operator to an error.
func (b *Bucket) AnnotateError(err error) error {
	if err == nil {
		return nil
	}
	endpoint := b.Client.EndpointURL()
	switch minio.ToErrorResponse(err).Code {
	case minio.NoSuchBucket:
		return fmt.Errorf("%s at %s: %w: create the bucket, or correct its name", b, endpoint, err)
	case minio.InvalidAccessKeyID:
		return fmt.Errorf("%s at %s: the store does not know the access key: correct AWS_ACCESS_KEY_ID, or the file of credentials: %w", b, endpoint, err)
	case minio.SignatureDoesNotMatch:
		return fmt.Errorf("%s at %s: the secret key is wrong: correct AWS_SECRET_ACCESS_KEY, or the file of credentials: %w", b, endpoint, err)
	case minio.AccessDenied:
		return fmt.Errorf("%s at %s: %w: give these credentials the right to list, read, write and delete there", b, endpoint, err)
	}
	return fmt.Errorf("%s at %s: %w", b, endpoint, err)
}
