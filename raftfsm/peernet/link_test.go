package peernet

import (
	"bufio"
	"context"
	"errors"
	"net"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	peerpb "github.com/metasrv/metasrv/proto/metasrv/peer/v1"
)

// If a response comes after the deadline, it must not respond to the next request.
func TestLateResponseIsDropped(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		near, far := net.Pipe()
		dials := 0
		l := &Link{Client: &Client{dial: func(context.Context, string) (net.Conn, error) {
			dials++
			if dials > 1 {
				return nil, errors.New("no second connection")
			}
			return near, nil
		}}}
		defer l.Close()
		served := make(chan struct{})
		go func() {
			defer close(served)
			r, w := messageReader{r: bufio.NewReader(far)}, messageWriter{}
			_ = r.read(&peerpb.Request{})
			time.Sleep(20 * time.Millisecond) // until after the deadline
			_ = w.write(far, &peerpb.Response{Barrier: &peerpb.BarrierResponse{Index: 7}})
		}()
		question := &peerpb.Request{Request: &peerpb.Request_Barrier{Barrier: &peerpb.BarrierRequest{}}}
		if _, err := l.Call(t.Context(), "x", 10*time.Millisecond, question); !errors.Is(err, os.ErrDeadlineExceeded) {
			t.Errorf("an answer in time, want none (error: %v)", err)
		}
		if response, err := l.Call(t.Context(), "x", time.Second, question); err == nil || !strings.Contains(err.Error(), "no second connection") {
			t.Errorf("the next question was answered with %v (error: %v)", response, err)
		}
		<-served
		_ = far.Close()
	})
}
