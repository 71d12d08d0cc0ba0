package peernet

import (
	"errors"
	"io"
	"net"
	"os"
	"testing"
	"testing/synctest"
	"time"
)

// In a pipeline, the response to a large request may be late even if a small request has followed.
func TestEachResponseHasTheTimeoutOfItsRequest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		near, far := net.Pipe()
		defer func() { _ = near.Close() }()
		go func() { _, _ = io.Copy(io.Discard, far) }()
		conn := newClientConn(near)
		sizes := []int{1, 2 << 20, 1}
		for _, size := range sizes {
			_ = conn.SetWriteDeadline(time.Time{})
			if _, err := conn.Write(make([]byte, size)); err != nil {
				t.Fatal(err)
			}
		}
		for _, size := range sizes {
			began := time.Now()
			_ = conn.SetReadDeadline(began.Add(time.Second))
			_, err := conn.Read(make([]byte, 1))
			if want := time.Second + drainTime(size); !errors.Is(err, os.ErrDeadlineExceeded) || time.Since(began) != want {
				t.Errorf("the response to %d bytes ended after %s with %v, want a timeout after %s", size, time.Since(began), err, want)
			}
		}
	})
}
