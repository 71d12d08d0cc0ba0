package backup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/s3utils"

	"github.com/metasrv/metasrv/internal/bucket"
	"github.com/metasrv/metasrv/raftfsm/snapshot"
)

const (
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
	*bucket.Bucket
}

// openBucket returns the store at a location such as s3://bucket/prefix. It sends no request.
func openBucket(location string, o Options) (*bucketStore, error) {
	b, err := bucket.Open(location, bucket.Options{InstanceRole: o.InstanceRole, MaxAttempts: maxAttempts})
	if err != nil {
		return nil, err
	}
	return &bucketStore{o, b}, nil
}

// Save verifies the snapshot, uploads it, and reads it back to check it. It uses no temporary
// object: S3 uploads are atomic, and a versioned bucket would retain the extra copy.
func (b *bucketStore) Save(ctx context.Context, name Name, s snapshot.Snapshot, progress func()) (Info, error) {
	if err := b.CheckConfig(ctx); err != nil {
		return Info{}, err
	}
	if err := pipeSnapshot(ctx, s, progress, func(r io.Reader) error { _, err := Verify(r); return err }); err != nil {
		return Info{}, fmt.Errorf("verify the state before its upload: %w", err)
	}
	b.removeIncompleteUploads(ctx, name)
	if err := pipeSnapshot(ctx, s, progress, func(r io.Reader) error { return b.put(ctx, name.String(), r, s.Size()) }); err != nil {
		return Info{}, b.AnnotateError(err)
	}
	info, err := b.verifyUpload(ctx, name, progress)
	if err != nil {
		return info, errors.Join(b.AnnotateError(err), b.discardFailedBackup(ctx, name))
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
	checksum := size <= maxBufferedBytes || !s3utils.IsGoogleEndpoint(*b.Client.EndpointURL())
	_, err := b.Client.PutObject(ctx, b.Name, b.Prefix+file, r, size,
		minio.PutObjectOptions{ContentType: "application/octet-stream", SendContentMd5: checksum})
	return err
}

func (b *bucketStore) verifyUpload(ctx context.Context, name Name, progress func()) (Info, error) {
	object, err := b.Client.GetObject(ctx, b.Name, b.Prefix+name.String(), minio.GetObjectOptions{})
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
	for upload := range b.Client.ListIncompleteUploads(ctx, b.Name, b.Prefix+namePrefix, true) {
		file := strings.TrimPrefix(upload.Key, b.Prefix)
		if name, is := ParseName(file); file == part || is && name.sameCluster(next) && name.Time.Before(next.Time) {
			_ = minio.Core{Client: b.Client}.AbortMultipartUpload(ctx, b.Name, upload.Key, upload.UploadID)
		}
	}
	// Check that the object exists before deleting it. In a versioned bucket, even deleting a
	// missing object would add a delete marker.
	if _, err := b.Client.StatObject(ctx, b.Name, b.Prefix+part, minio.StatObjectOptions{}); err == nil {
		_ = b.remove(ctx, part)
	}
}

func (b *bucketStore) List(ctx context.Context) ([]File, error) {
	if err := b.CheckConfig(ctx); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel() // stops the listing on an early return
	var files []File
	failed := map[Name]bool{}
	for object := range b.Client.ListObjects(ctx, b.Name, minio.ListObjectsOptions{Prefix: b.Prefix + namePrefix}) {
		if object.Err != nil {
			return nil, b.AnnotateError(object.Err)
		}
		file, isMarker := strings.CutSuffix(strings.TrimPrefix(object.Key, b.Prefix), failedSuffix)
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
	if err := b.CheckConfig(ctx); err != nil {
		return nil, err
	}
	ctx, abort := context.WithCancel(ctx)
	object, err := b.Client.GetObject(ctx, b.Name, b.Prefix+file, minio.GetObjectOptions{})
	if err != nil {
		abort()
		return nil, b.AnnotateError(err)
	}
	d := download{object: object, timeout: readTimeout, abort: abort}
	if _, err := object.Stat(); err != nil {
		return nil, errors.Join(b.AnnotateError(err), d.Close())
	}
	return d, nil
}

// Remove deletes a backup. A missing object is not an error. In a versioned bucket it only adds a
// delete marker, and the lifecycle rules decide when the data is removed.
func (b *bucketStore) Remove(ctx context.Context, name Name) error {
	if err := b.CheckConfig(ctx); err != nil {
		return err
	}
	return b.AnnotateError(b.remove(ctx, name.String()))
}

func (b *bucketStore) remove(ctx context.Context, file string) error {
	return b.Client.RemoveObject(ctx, b.Name, b.Prefix+file, minio.RemoveObjectOptions{})
}
