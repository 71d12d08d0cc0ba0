package local

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"strings"
	"time"
)

// Writer sends rows to a frontend, in InfluxDB's line protocol.
type Writer struct {
	Client *http.Client
	URL    string
}

// NewWriter returns a Writer for a frontend without TLS. It keeps up to conns connections open.
func NewWriter(addr string, conns int) Writer {
	return Writer{&http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: conns}}, "http://" + addr + "/write?db=public"}
}

// Write posts rows without retrying, and returns nil if the frontend acknowledges them.
func (w Writer) Write(ctx context.Context, rows string) error {
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, w.URL, strings.NewReader(rows))
	if err != nil {
		return err
	}
	response, err := w.Client.Do(request)
	if err != nil {
		return err
	}
	text, err := io.ReadAll(response.Body)
	if err = errors.Join(err, response.Body.Close()); err != nil || response.StatusCode == http.StatusNoContent {
		return err
	}
	seconds, _ := strconv.Atoi(response.Header.Get("Retry-After"))
	return writeRefusedError{fmt.Errorf("%s: %s", response.Status, strings.TrimSpace(string(text))), time.Duration(seconds) * time.Second}
}

type writeRefusedError struct {
	error
	retryAfter time.Duration
}

// RetryAfter extracts the Retry-After delay from an error returned by Write. It returns 0 if there
// is none.
func RetryAfter(err error) time.Duration {
	refused, _ := errors.AsType[writeRefusedError](err)
	return refused.retryAfter
}
