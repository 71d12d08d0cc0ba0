// Package s3 is a shared.Store in an S3-compatible bucket. Only programs that import it link an S3
// library.
package s3

import (
	"bytes"
	"context"
	"crypto/md5"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"

	"github.com/minio/minio-go/v7"

	"github.com/metasrv/metasrv/client/datanode/shared"
	"github.com/metasrv/metasrv/internal/bucket"
)

const (
	// pageSize is the most that S3 returns for one request.
	pageSize = 1000
	// A creation that meets a concurrent request is repeated, with a pause that doubles.
	maxConflicts, firstConflictPause = 8, 10 * time.Millisecond
)

// Open returns the store at a location, which is s3://BUCKET/PREFIX or a folder for
// shared.OpenFolder. The endpoint, the region and the credentials of a bucket come from the AWS
// environment variables and files, as for backups: see docs/shared-storage.md. Open sends no
// request.
func Open(location string) (shared.Store, error) {
	switch scheme, _, isURL := strings.Cut(location, "://"); {
	case !isURL && strings.HasPrefix(strings.ToLower(location), "s3:"):
		return nil, errors.New("the store begins with s3:, but a bucket is written as s3://BUCKET/PREFIX")
	case !isURL:
		return shared.OpenFolder(location)
	case !strings.HasPrefix(location, bucket.Scheme):
		return nil, fmt.Errorf("the store has the scheme %s; it can be a folder, or s3://BUCKET/PREFIX", scheme)
	}
	// A retry in the library could turn a creation that has succeeded into ErrExists.
	b, err := bucket.Open(location, bucket.Options{MaxAttempts: 1})
	if err != nil {
		return nil, err
	}
	return store{b}, nil
}

type store struct{ *bucket.Bucket }

// Location lacks the endpoint, because datanodes may reach one server by different names.
func (s store) Location() string { return s.String() }

func (s store) Create(ctx context.Context, key string, data []byte) error {
	if err := s.CheckConfig(ctx); err != nil {
		return err
	}
	options := minio.PutObjectOptions{ContentType: "application/octet-stream"}
	options.SetMatchETagExcept("*")
	sum := md5.Sum(data) // the server refuses damaged content
	for conflicts := 0; ; conflicts++ {
		// Core sends one request at any size, so the condition covers the whole object.
		_, err := minio.Core{Client: s.Client}.PutObject(ctx, s.Name, s.Prefix+key,
			bytes.NewReader(data), int64(len(data)), base64.StdEncoding.EncodeToString(sum[:]), "", options)
		switch status := minio.ToErrorResponse(err).StatusCode; {
		case status == http.StatusPreconditionFailed:
			return fmt.Errorf("%s/%s: %w", s, key, shared.ErrExists)
		case status != http.StatusConflict || conflicts == maxConflicts:
			return s.AnnotateError(err)
		}
		// ConditionalRequestConflict doesn't mean that the object exists: its rival may fail.
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(firstConflictPause << conflicts):
		}
	}
}

func (s store) Get(ctx context.Context, key string) ([]byte, error) {
	if err := s.CheckConfig(ctx); err != nil {
		return nil, err
	}
	body, _, _, err := minio.Core{Client: s.Client}.GetObject(ctx, s.Name, s.Prefix+key, minio.GetObjectOptions{})
	if minio.ToErrorResponse(err).Code == minio.NoSuchKey {
		return nil, fmt.Errorf("%s/%s: %w", s, key, shared.ErrNotFound)
	} else if err != nil {
		return nil, s.AnnotateError(err)
	}
	defer body.Close()
	data, err := io.ReadAll(body)
	return data, s.AnnotateError(err)
}

func (s store) List(ctx context.Context, prefix, after string) ([]shared.Object, error) {
	if err := s.CheckConfig(ctx); err != nil {
		return nil, err
	}
	options := minio.ListObjectsOptions{Prefix: s.Prefix + prefix, Recursive: true, MaxKeys: pageSize, FetchOwner: new(false)}
	if after != "" {
		options.StartAfter = s.Prefix + after
	}
	var page []shared.Object
	for o := range s.Client.ListObjectsIter(ctx, s.Name, options) {
		if o.Err != nil {
			return nil, s.AnnotateError(o.Err)
		}
		page = append(page, shared.Object{Key: strings.TrimPrefix(o.Key, s.Prefix), Size: o.Size})
		if len(page) == pageSize {
			return page, nil
		}
	}
	if err := ctx.Err(); err != nil { // the library ends a cancelled listing without an error
		return nil, err
	}
	if len(page) > 0 {
		page[len(page)-1].Last = true
	}
	return page, nil
}

func (s store) Delete(ctx context.Context, keys []string) error {
	if err := s.CheckConfig(ctx); err != nil {
		return err
	}
	objects := func(yield func(minio.ObjectInfo) bool) {
		for _, key := range keys {
			if !yield(minio.ObjectInfo{Key: s.Prefix + key}) {
				return
			}
		}
	}
	results, err := s.Client.RemoveObjectsWithIter(ctx, s.Name, objects, minio.RemoveObjectsOptions{})
	if err != nil {
		return s.AnnotateError(err)
	}
	for result := range results {
		if result.Err != nil && minio.ToErrorResponse(result.Err).Code != minio.NoSuchKey {
			return s.AnnotateError(result.Err)
		}
	}
	return ctx.Err() // the library skips a cancelled deletion without an error
}
