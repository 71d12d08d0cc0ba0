package backup

import (
	"context"
	"fmt"
	"io"
	"time"
)

const (
	// readTimeout limits one read of a download. The S3 client only limits the wait for headers.
	readTimeout = time.Minute
	// maxReadBytes lets a slow download meet readTimeout, because the client fills each buffer.
	maxReadBytes = 256 << 10
)

// download reads an object, and fails if the store stops sending it.
type download struct {
	object  io.ReadCloser
	timeout time.Duration
	// abort cancels the requests for object.
	abort context.CancelFunc
}

func (d download) Read(p []byte) (int, error) {
	timer := time.AfterFunc(d.timeout, d.abort)
	n, err := d.object.Read(p[:min(len(p), maxReadBytes)])
	if !timer.Stop() {
		return n, fmt.Errorf("the download has stalled for %v", d.timeout)
	}
	return n, err
}

func (d download) Close() error {
	defer d.abort()
	return d.object.Close()
}
