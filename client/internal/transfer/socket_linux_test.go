package transfer

import (
	"errors"
	"io"
	"net"
	"os"
	"testing"
	"time"

	"github.com/metasrv/metasrv/internal/devtools/testwait"
)

// connect returns the two ends of a TCP connection on host.
func connect(t *testing.T, host string) (near, far net.Conn) {
	t.Helper()
	listener, err := net.Listen("tcp", net.JoinHostPort(host, "0"))
	if err != nil {
		t.Skipf("the machine lacks the address %s: %v", host, err)
	}
	defer listener.Close()
	if near, err = net.Dial("tcp", listener.Addr().String()); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = near.Close() })
	if far, err = listener.Accept(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = far.Close() })
	return near, far
}

// fill writes until the buffers of conn are full, and returns the number of bytes.
func fill(t *testing.T, conn net.Conn) int {
	t.Helper()
	data := make([]byte, 64<<20)
	for {
		_ = conn.SetWriteDeadline(time.Now().Add(200 * time.Millisecond))
		written, err := conn.Write(data)
		if !errors.Is(err, os.ErrDeadlineExceeded) {
			t.Fatalf("the write has ended with %v, although nobody reads", err)
		}
		if written > 0 { // on a busy machine, the deadline may pass before the write
			return written
		}
	}
}

func TestSocketCountersTellAcceptedFromArrived(t *testing.T) {
	for _, host := range []string{"127.0.0.1", "::1"} {
		t.Run(host, func(t *testing.T) {
			near, far := connect(t, host)
			written := fill(t, near)
			before, known := readCounters(near.LocalAddr(), near.RemoteAddr())
			if !known {
				t.Fatal("the kernel has no counters: it needs the module tcp_diag")
			}
			if before.queued == 0 {
				t.Errorf("the full socket has no backlog: %+v", before)
			}
			if _, err := io.CopyN(io.Discard, far, int64(written)); err != nil {
				t.Fatal(err)
			}
			testwait.Poller{Timeout: time.Minute, Interval: time.Millisecond}.Until(t, "all bytes are acknowledged", func() bool {
				after, _ := readCounters(near.LocalAddr(), near.RemoteAddr())
				return after.queued == 0 && after.acked == uint64(written)+1 // the SYN counts
			})
			if got, _ := readCounters(far.LocalAddr(), far.RemoteAddr()); got.received != uint64(written) {
				t.Errorf("the peer has received %d bytes, want %d", got.received, written)
			}
		})
	}
}
