package backup

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/url"
	"os"
	"path"
	"strings"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"

	"github.com/metasrv/metasrv/raftfsm/snapshot"
)

const (
	// bucketScheme is the beginning of locations in an S3-compatible store.
	bucketScheme = "s3://"
	defaultS3    = "https://s3.amazonaws.com"
	// attempts is how often a request is sent before it fails.
	attempts = 3

	// removalTime limits the removal of an unfinished backup.
	removalTime = 10 * time.Second
	// maxCopy is a little less than the limit of AWS S3 for one copy, which is 5 GiB.
	maxCopy = 4 << 30

	contentType = "application/octet-stream"
)

// bucket keeps backups as objects in an S3-compatible store.
type bucket struct {
	Options
	client *minio.Client
	bucket string
	// prefix is empty, or ends with a slash.
	prefix string
	// maxCopy is the number of bytes that the store copies at once.
	maxCopy int64
}

// openBucket returns the store at a location such as s3://bucket/prefix. Its endpoint, region and
// credentials come from the environment variables and files that the tools of AWS read. It never
// asks the metadata service of a cloud.
func openBucket(location string, o Options) (*bucket, error) {
	name, prefix, _ := strings.Cut(strings.TrimPrefix(location, bucketScheme), "/")
	if name == "" {
		return nil, fmt.Errorf("%q names no bucket; write s3://BUCKET/PREFIX", location)
	}
	if strings.Contains(name, "@") {
		return nil, errors.New("the location has a name or a password before the bucket; write s3://BUCKET/PREFIX, and put the credentials in AWS_* variables")
	}
	if prefix = strings.Trim(prefix, "/"); prefix != "" {
		prefix += "/"
	}
	address := cmp.Or(os.Getenv("AWS_ENDPOINT_URL_S3"), os.Getenv("AWS_ENDPOINT_URL"), defaultS3)
	endpoint, err := url.Parse(address)
	if err != nil || endpoint.Host == "" || endpoint.Scheme != "http" && endpoint.Scheme != "https" {
		return nil, fmt.Errorf("AWS_ENDPOINT_URL is %q; write a URL such as https://s3.example.org", address)
	}
	transport, err := newTransport(endpoint.Scheme == "https")
	if err != nil {
		return nil, err
	}
	client, err := minio.New(endpoint.Host, &minio.Options{
		Creds:  credentials.NewChainCredentials([]credentials.Provider{&credentials.EnvAWS{}, &credentials.FileAWSCredentials{}}),
		Secure: endpoint.Scheme == "https", Region: cmp.Or(os.Getenv("AWS_REGION"), os.Getenv("AWS_DEFAULT_REGION")),
		MaxRetries: attempts, Transport: transport,
	})
	if err != nil {
		return nil, fmt.Errorf("%s: %w", location, err)
	}
	return &bucket{Options: o, client: client, bucket: name, prefix: prefix, maxCopy: maxCopy}, nil
}

func (b *bucket) String() string { return bucketScheme + path.Join(b.bucket, b.prefix) }

// Save uploads to a temporary object of this writer, checks it, and has the store copy it to its
// name.
func (b *bucket) Save(ctx context.Context, name Name, s snapshot.Snapshot, moved func()) (info Info, err error) {
	if err := b.authorized(); err != nil {
		return info, err
	}
	part := b.prefix + name.part(b.Writer)
	defer func() {
		err = b.explain(err)
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), removalTime)
		defer cancel()
		_ = b.remove(ctx, part) // otherwise, the next backup of this member replaces it
	}()
	// If this member was killed during an upload, the parts would take space for ever. An error is
	// ignored, because some credentials don't allow listing the parts.
	_ = b.client.RemoveIncompleteUpload(ctx, b.bucket, part)
	if err := b.upload(ctx, part, s, moved); err != nil {
		return info, err
	}
	object, err := b.client.GetObject(ctx, b.bucket, part, minio.GetObjectOptions{})
	if err != nil {
		return info, err
	}
	defer func() { _ = object.Close() }() // it was only read
	if info, err = checkSaved(interruptibleReader{ctx, object, moved}, name); err != nil {
		return info, err
	}
	return info, b.copy(ctx, part, b.prefix+name.String(), info.Bytes)
}

// copy has the store copy an object, and checks the size of the copy.
func (b *bucket) copy(ctx context.Context, from, to string, size int64) error {
	source, target := minio.CopySrcOptions{Bucket: b.bucket, Object: from}, minio.CopyDestOptions{Bucket: b.bucket, Object: to}
	var err error
	if size <= b.maxCopy {
		_, err = b.client.CopyObject(ctx, target, source)
	} else {
		target.PartSize = uint64(b.maxCopy) //nolint:gosec // positive
		_, err = b.client.ComposeObject(ctx, target, source)
	}
	if err != nil {
		return err
	}
	copied, err := b.client.StatObject(ctx, b.bucket, to, minio.StatObjectOptions{})
	if err == nil && copied.Size != size {
		err = errors.Join(fmt.Errorf("the store has copied %d of %d bytes", copied.Size, size), b.remove(ctx, to))
	}
	return err
}

// mostBuffered is the largest state that is uploaded from memory. Then the client tries again after
// an error of the store, which it can't do with a stream. Larger states have parts with that size.
const mostBuffered = 16 << 20

func (b *bucket) upload(ctx context.Context, object string, s snapshot.Snapshot, moved func()) error {
	if s.Size() <= mostBuffered {
		var whole bytes.Buffer
		if err := s.Write(&whole); err != nil {
			return err
		}
		_, err := b.client.PutObject(ctx, b.bucket, object, bytes.NewReader(whole.Bytes()), int64(whole.Len()),
			minio.PutObjectOptions{ContentType: contentType})
		return err
	}
	r, w := io.Pipe()
	written := make(chan struct{})
	go func() {
		defer close(written)
		_ = w.CloseWithError(s.Write(interruptible{ctx, w, moved})) // never fails
	}()
	_, err := b.client.PutObject(ctx, b.bucket, object, r, s.Size(), minio.PutObjectOptions{ContentType: contentType})
	_ = r.Close() // never fails, and ends the writer
	<-written
	return err
}

func (b *bucket) List(ctx context.Context) ([]File, error) {
	if err := b.authorized(); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel() // ends the listing after an error
	var files []File
	for object := range b.client.ListObjects(ctx, b.bucket, minio.ListObjectsOptions{Prefix: b.prefix + namePrefix}) {
		if object.Err != nil {
			return nil, b.explain(object.Err)
		}
		if name, is := ParseName(strings.TrimPrefix(object.Key, b.prefix)); is {
			files = append(files, File{name, object.Size})
		}
	}
	// If ctx ends between two pages, the client reports no error.
	if err := context.Cause(ctx); err != nil {
		return nil, err
	}
	return sorted(files), nil
}

func (b *bucket) Open(ctx context.Context, name Name) (io.ReadCloser, error) {
	return b.open(ctx, name.String())
}

func (b *bucket) open(ctx context.Context, file string) (io.ReadCloser, error) {
	if err := b.authorized(); err != nil {
		return nil, err
	}
	object, err := b.client.GetObject(ctx, b.bucket, b.prefix+file, minio.GetObjectOptions{})
	if err != nil {
		return nil, b.explain(err)
	}
	if _, err := object.Stat(); err != nil {
		return nil, errors.Join(b.explain(err), object.Close())
	}
	return object, nil
}

// Remove removes a backup. The store reports no error for an object that is gone.
func (b *bucket) Remove(ctx context.Context, name Name) error {
	return b.explain(b.remove(ctx, b.prefix+name.String()))
}

func (b *bucket) remove(ctx context.Context, object string) error {
	return b.client.RemoveObject(ctx, b.bucket, object, minio.RemoveObjectOptions{})
}

// authorized returns an error if there are no credentials. Without them, requests would be sent as
// those of an unknown person.
func (b *bucket) authorized() error {
	if c, err := b.client.GetCreds(); err != nil || c.AccessKeyID == "" {
		return fmt.Errorf("there are no credentials for %s: set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or name a file in AWS_SHARED_CREDENTIALS_FILE", b)
	}
	return nil
}

// explain adds to an error where it happened, and what the operator can do.
func (b *bucket) explain(err error) error {
	if err == nil {
		return nil
	}
	endpoint := b.client.EndpointURL()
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
