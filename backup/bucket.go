package backup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"
	"github.com/minio/minio-go/v7/pkg/s3utils"

	"github.com/metasrv/metasrv/raftfsm/snapshot"
)

const (
	// bucketScheme is the URL prefix of an S3-compatible backup location.
	bucketScheme = "s3://"
	// maxAttempts is the maximum number of attempts per S3 request.
	maxAttempts = 3

	// removalTimeout is the timeout for deleting a failed backup, and for marking it as failed.
	removalTimeout = 10 * time.Second
	// failedSuffix is appended to a backup's name to form the marker object that flags the backup
	// as failed.
	failedSuffix = ".failed"
	// maxBufferedBytes is the size of the largest upload that may be held in memory as a whole.
	maxBufferedBytes = 16 << 20
)

// bucketStore keeps backups as objects in an S3-compatible store.
type bucketStore struct {
	Options
	client   *minio.Client
	creds    *credentials.Credentials
	endpoint endpoint
	bucket   string
	// prefix is empty, or ends with a slash.
	prefix string
}

// openBucket returns the store at a location such as s3://bucket/prefix. The endpoint, region and
// credentials come from the standard AWS environment variables and files. It sends no request.
func openBucket(location string, o Options) (*bucketStore, error) {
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
	endpoint, err := endpointFromEnv()
	if err != nil {
		return nil, err
	}
	creds := newCredentials(o)
	client, err := minio.New(endpoint.url.Host, &minio.Options{
		Creds: creds, Secure: endpoint.url.Scheme == "https", Region: regionFromEnv(), MaxRetries: maxAttempts,
	})
	if err != nil {
		return nil, fmt.Errorf("%s: %w", location, err)
	}
	return &bucketStore{Options: o, client: client, creds: creds, endpoint: endpoint, bucket: name, prefix: prefix}, nil
}

func (b *bucketStore) String() string { return bucketScheme + path.Join(b.bucket, b.prefix) }

// Save verifies the snapshot, uploads it, and reads it back to check it. It uses no temporary
// object: S3 uploads are atomic, and a versioned bucket would retain the extra copy.
func (b *bucketStore) Save(ctx context.Context, name Name, s snapshot.Snapshot, progress func()) (Info, error) {
	if err := b.checkConfig(ctx); err != nil {
		return Info{}, err
	}
	if err := pipeSnapshot(ctx, s, progress, func(r io.Reader) error { _, err := Verify(r); return err }); err != nil {
		return Info{}, fmt.Errorf("verify the state before its upload: %w", err)
	}
	b.removeIncompleteUploads(ctx, name)
	if err := pipeSnapshot(ctx, s, progress, func(r io.Reader) error { return b.put(ctx, name.String(), r, s.Size()) }); err != nil {
		return Info{}, b.annotateError(err)
	}
	info, err := b.verifyUpload(ctx, name, progress)
	if err != nil {
		return info, errors.Join(b.annotateError(err), b.discardFailedBackup(ctx, name))
	}
	return info, nil
}

// pipeSnapshot pipes the encoded snapshot into read, and returns read's error.
func pipeSnapshot(ctx context.Context, s snapshot.Snapshot, progress func(), read func(io.Reader) error) error {
	r, w := io.Pipe()
	written := make(chan struct{})
	go func() {
		defer close(written)
		_ = w.CloseWithError(s.Write(interruptibleWriter{ctx, w, progress})) // never fails
	}()
	err := read(r)
	_ = r.Close() // never fails, and unblocks the writer
	<-written
	return err
}

// put uploads an object with a checksum in each request, as Object Lock requires. The client
// buffers one part at a time, so it can retry a request.
func (b *bucketStore) put(ctx context.Context, file string, r io.Reader, size int64) error {
	// Skip the checksum for large uploads to Google Cloud Storage. The S3 client sends those in one
	// request, so it would buffer the whole object to compute the checksum.
	checksum := size <= maxBufferedBytes || !s3utils.IsGoogleEndpoint(*b.client.EndpointURL())
	_, err := b.client.PutObject(ctx, b.bucket, b.prefix+file, r, size,
		minio.PutObjectOptions{ContentType: "application/octet-stream", SendContentMd5: checksum})
	return err
}

func (b *bucketStore) verifyUpload(ctx context.Context, name Name, progress func()) (Info, error) {
	object, err := b.client.GetObject(ctx, b.bucket, b.prefix+name.String(), minio.GetObjectOptions{})
	if err != nil {
		return Info{}, err
	}
	defer func() { _ = object.Close() }() // read-only, so the error doesn't matter
	return verifySavedBackup(interruptibleReader{ctx, object, progress}, name)
}

// discardFailedBackup deletes a backup that failed verification, even if ctx is done. If the
// deletion fails, it writes a marker object that hides the backup from List.
func (b *bucketStore) discardFailedBackup(ctx context.Context, name Name) error {
	removing, cancel := context.WithTimeout(context.WithoutCancel(ctx), removalTimeout)
	defer cancel()
	refusal := b.remove(removing, name.String())
	if refusal == nil {
		return nil
	}
	marking, cancel := context.WithTimeout(context.WithoutCancel(ctx), removalTimeout)
	defer cancel()
	note := strings.NewReader("This backup did not pass its check. Don't restore it.\n")
	if err := b.put(marking, name.String()+failedSuffix, note, note.Size()); err != nil {
		return fmt.Errorf("%s is still listed as a backup; remove it yourself: %w", name, errors.Join(refusal, err))
	}
	return fmt.Errorf("%s can't be removed, and is marked as failed: %w", name, refusal)
}

// removeIncompleteUploads aborts this cluster's incomplete uploads that predate the backup named
// next. It also deletes the temporary object that an older release may have left. Errors are
// ignored, because the credentials need not permit this cleanup.
func (b *bucketStore) removeIncompleteUploads(ctx context.Context, next Name) {
	part := next.tempName(b.Writer)
	for upload := range b.client.ListIncompleteUploads(ctx, b.bucket, b.prefix+namePrefix, true) {
		file := strings.TrimPrefix(upload.Key, b.prefix)
		if name, is := ParseName(file); file == part || is && name.sameCluster(next) && name.Time.Before(next.Time) {
			_ = minio.Core{Client: b.client}.AbortMultipartUpload(ctx, b.bucket, upload.Key, upload.UploadID)
		}
	}
	// Check that the object exists before deleting it. In a versioned bucket, even deleting a
	// missing object would add a delete marker.
	if _, err := b.client.StatObject(ctx, b.bucket, b.prefix+part, minio.StatObjectOptions{}); err == nil {
		_ = b.remove(ctx, part)
	}
}

func (b *bucketStore) List(ctx context.Context) ([]File, error) {
	if err := b.checkConfig(ctx); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel() // stops the listing on an early return
	var files []File
	failed := map[Name]bool{}
	for object := range b.client.ListObjects(ctx, b.bucket, minio.ListObjectsOptions{Prefix: b.prefix + namePrefix}) {
		if object.Err != nil {
			return nil, b.annotateError(object.Err)
		}
		file, isMarker := strings.CutSuffix(strings.TrimPrefix(object.Key, b.prefix), failedSuffix)
		switch name, is := ParseName(file); {
		case is && isMarker:
			failed[name] = true
		case is:
			files = append(files, File{name, object.Size})
		}
	}
	// Check ctx, because the client silently truncates the listing if ctx is cancelled between two
	// pages.
	if err := context.Cause(ctx); err != nil {
		return nil, err
	}
	return sortByTime(slices.DeleteFunc(files, func(f File) bool { return failed[f.Name] })), nil
}

func (b *bucketStore) Open(ctx context.Context, name Name) (io.ReadCloser, error) {
	return b.open(ctx, name.String())
}

func (b *bucketStore) open(ctx context.Context, file string) (io.ReadCloser, error) {
	if err := b.checkConfig(ctx); err != nil {
		return nil, err
	}
	ctx, abort := context.WithCancel(ctx)
	object, err := b.client.GetObject(ctx, b.bucket, b.prefix+file, minio.GetObjectOptions{})
	if err != nil {
		abort()
		return nil, b.annotateError(err)
	}
	d := download{object: object, timeout: readTimeout, abort: abort}
	if _, err := object.Stat(); err != nil {
		return nil, errors.Join(b.annotateError(err), d.Close())
	}
	return d, nil
}

// Remove deletes a backup. A missing object is not an error. In a versioned bucket it only adds a
// delete marker, and the lifecycle rules decide when the data is removed.
func (b *bucketStore) Remove(ctx context.Context, name Name) error {
	if err := b.checkConfig(ctx); err != nil {
		return err
	}
	return b.annotateError(b.remove(ctx, name.String()))
}

func (b *bucketStore) remove(ctx context.Context, file string) error {
	return b.client.RemoveObject(ctx, b.bucket, b.prefix+file, minio.RemoveObjectOptions{})
}

// annotateError adds the location and advice for the operator to an error.
func (b *bucketStore) annotateError(err error) error {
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
