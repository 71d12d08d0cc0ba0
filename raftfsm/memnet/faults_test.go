package memnet

import (
	"io"
	"net"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// transfer sends a number of bytes, and returns when they have arrived. It reports how long the
// sender's write took.
func transfer(t *testing.T, from, to net.Conn, bytes int) (writeTook time.Duration) {
	t.Helper()
	began := time.Now()
	written := make(chan time.Duration)
	go func() {
		if _, err := from.Write(make([]byte, bytes)); err != nil {
			t.Error(err)
		}
		written <- time.Since(began)
	}()
	if _, err := io.CopyN(io.Discard, to, int64(bytes)); err != nil {
		t.Error(err)
	}
	return <-written
}

func TestConnectionsShareALimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var n Net
		largeFrom, largeTo := pair(t, &n)
		smallFrom, smallTo := pair(t, &n)
		n.Limit(1<<20, []string{"a"}, []string{"b"})
		began := time.Now()
		writeTook := make(chan time.Duration)
		go func() { writeTook <- transfer(t, largeFrom, largeTo, 4<<20) }()
		time.Sleep(time.Second)
		send(t, smallFrom, "small")
		want(t, smallTo, 20*time.Millisecond, "small", nil)
		if took := (<-writeTook).Round(100 * time.Millisecond); took != 3*time.Second {
			t.Errorf("the write took %s, want 3s: the window takes the last MiB", took)
		}
		if took := time.Since(began).Round(100 * time.Millisecond); took != 4*time.Second {
			t.Errorf("4 MiB took %s at 1 MiB/s", took)
		}
	})
}

func TestLostPacketsArriveLate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var n Net
		a, b := pair(t, &n)
		n.Lose("a", "b", 0.2)
		late := 0
		for range 1000 {
			began := time.Now()
			transfer(t, a, b, 10)
			if time.Since(began) >= minRetransmitTimeout {
				late++
			}
		}
		if late < 150 || late > 250 {
			t.Errorf("%d of 1000 packets were late at 20 %% loss", late)
		}
	})
}

func TestLargeWriteBlocksOnlyItsConnection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var n Net
		blockedFrom, blockedTo := pair(t, &n)
		otherFrom, otherTo := pair(t, &n)
		n.DropLarge("a", "b", 10)
		large := strings.Repeat("x", 11)
		send(t, blockedFrom, large)
		send(t, blockedFrom, "behind")
		send(t, otherFrom, "small")
		want(t, otherTo, time.Second, "small", nil)
		want(t, blockedTo, time.Hour, "", os.ErrDeadlineExceeded)
		n.DropLarge("a", "b", 0)
		want(t, blockedTo, time.Second, large+"behind", nil)
	})
}
