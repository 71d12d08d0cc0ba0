package backup

import (
	"bytes"
	"context"
	"errors"
	"io/fs"
	"strings"

	"github.com/minio/minio-go/v7"
)

// bucketFiles implements Files in a bucket.
type bucketFiles struct{ *bucketStore }

// classify marks the errors after which another attempt is of no use.
func classify(err error) error {
	refusal, _ := errors.AsType[minio.ErrorResponse](err)
	switch refusal.Code {
	case minio.NoSuchKey:
		return classifiedError{err, fs.ErrNotExist}
	case minio.AccessDenied, minio.InvalidAccessKeyID, minio.SignatureDoesNotMatch:
		return classifiedError{err, fs.ErrPermission}
	case minio.NoSuchBucket:
		return classifiedError{err, fs.ErrInvalid}
	}
	return err
}

func (b bucketFiles) checkConfig(ctx context.Context) error {
	if err := b.CheckConfig(ctx); err != nil {
		return classifiedError{err, fs.ErrInvalid}
	}
	return nil
}

func (b bucketFiles) Put(ctx context.Context, name string, content []byte) error {
	if err := b.checkConfig(ctx); err != nil {
		return err
	}
	return classify(b.AnnotateError(b.put(ctx, name, bytes.NewReader(content), int64(len(content)))))
}

func (b bucketFiles) Get(ctx context.Context, name string) ([]byte, error) {
	if err := b.checkConfig(ctx); err != nil {
		return nil, err
	}
	ctx, abort := context.WithCancel(ctx)
	defer abort()
	body, info, _, err := minio.Core{Client: b.Client}.GetObject(ctx, b.Name, b.Prefix+name, minio.GetObjectOptions{})
	if err != nil {
		return nil, classify(b.AnnotateError(err))
	}
	object := download{object: body, timeout: readTimeout, abort: abort}
	defer func() { _ = object.Close() }() // read-only, so the error doesn't matter
	content := bytes.NewBuffer(make([]byte, 0, min(max(0, info.Size), maxBufferedBytes)+bytes.MinRead))
	_, err = content.ReadFrom(object)
	return content.Bytes(), b.AnnotateError(err)
}

func (b bucketFiles) List(ctx context.Context, folder string) ([]string, error) {
	if err := b.checkConfig(ctx); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel() // stops the listing on an early return
	var names []string
	for object := range b.Client.ListObjects(ctx, b.Name, minio.ListObjectsOptions{Prefix: b.Prefix + folder}) {
		if object.Err != nil {
			return nil, classify(b.AnnotateError(object.Err))
		}
		if name := strings.TrimPrefix(object.Key, b.Prefix+folder); name != "" {
			names = append(names, name)
		}
	}
	// The client silently truncates the listing if ctx is cancelled between two pages.
	return names, context.Cause(ctx)
}

func (b bucketFiles) Delete(ctx context.Context, name string) error {
	if err := b.checkConfig(ctx); err != nil || strings.HasSuffix(name, "/") { // a bucket has no folders
		return err
	}
	return classify(b.AnnotateError(b.remove(ctx, name)))
}
