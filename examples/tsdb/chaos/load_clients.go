package main

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"
)

// writes sends batches of rows to a frontend as line protocol.
type writes struct {
	client *http.Client
	url    string
}

func newWrites(addr string) *writes {
	clients := slices.Max(writerCounts)
	return &writes{
		client: &http.Client{Transport: &http.Transport{MaxIdleConns: clients, MaxIdleConnsPerHost: clients}},
		url:    "http://" + addr + "/write?db=public",
	}
}

// readFrom is the time of the first row that queries read. There is a row for each host and each of
// the next readRows seconds. So each query reads the same number of rows.
var readFrom = time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)

// readRows is the number of rows that a query reads.
const readRows = 60

// prepare writes the rows that queries read.
func (w *writes) prepare(ctx context.Context) error {
	for second := range readRows {
		var body strings.Builder
		for host := range hosts {
			line(&body, host, host, readFrom.Add(time.Duration(second)*time.Second))
		}
		if err := w.send(ctx, body.String()); err != nil {
			return err
		}
	}
	return nil
}

// batch writes a batch of new rows.
func (w *writes) batch(ctx context.Context) error {
	var body strings.Builder
	at := time.Now()
	for i := range batchRows {
		line(&body, rand.IntN(hosts), i, at.Add(time.Duration(i)*time.Microsecond))
	}
	return w.send(ctx, body.String())
}

func line(to *strings.Builder, host, busy int, at time.Time) {
	fmt.Fprintf(to, "cpu,host=h%d busy=%d %d\n", host, busy, at.UnixNano())
}

func (w *writes) send(ctx context.Context, body string) error {
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, w.url, strings.NewReader(body))
	if err != nil {
		return err
	}
	resp, err := w.client.Do(request)
	if err != nil {
		return err
	}
	text, err := io.ReadAll(resp.Body)
	if err = errors.Join(err, resp.Body.Close()); err == nil && resp.StatusCode != http.StatusNoContent {
		seconds, _ := strconv.Atoi(resp.Header.Get("Retry-After"))
		err = &refusal{fmt.Sprintf("%s: %s", resp.Status, text), time.Duration(seconds) * time.Second}
	}
	return err
}

// refusal is the error for a write that was refused.
type refusal struct {
	text string
	// retryAfter is the retry delay from the response, or 0.
	retryAfter time.Duration
}

// Error implements error.
func (r *refusal) Error() string { return r.text }

// retryAfter returns the retry delay from a refusal, or 0 for other errors.
func retryAfter(err error) time.Duration {
	if r, ok := errors.AsType[*refusal](err); ok {
		return r.retryAfter
	}
	return 0
}

// reader returns a function that queries the average of one host over the rows of prepare.
func reader(db *sql.DB) func(context.Context) error {
	const format = "2006-01-02 15:04:05"
	from, to := readFrom.Format(format), readFrom.Add(readRows*time.Second).Format(format)
	return func(ctx context.Context) error {
		var count int
		var busy sql.NullFloat64
		query := fmt.Sprintf("SELECT count(*), avg(busy) FROM cpu WHERE host = 'h%d' AND ts >= '%s' AND ts < '%s'",
			rand.IntN(hosts), from, to)
		if err := db.QueryRowContext(ctx, query).Scan(&count, &busy); err != nil {
			return err
		}
		if count != readRows {
			return fmt.Errorf("a query found %d rows, want %d", count, readRows)
		}
		return nil
	}
}
