package peernet

import (
	"errors"
	"net"
	"os"
	"time"
)

// Raft limits the time of a whole exchange. By default, a snapshot may take a second per 26 KB,
// which is hours for a large one. Raft does not limit how long the receiver waits for the rest of a
// message. A member that receives a snapshot does nothing else, and does not vote. So this file
// limits the silence within a message at both ends. The limit for the response to a snapshot
// depends on its size.

const (
	// ReceiveStall is how long a member waits for the next bytes of a message, or until the other
	// end accepts its response.
	ReceiveStall = 5 * time.Second
	// SendStall is how long a member waits until the receiver accepts more of a message. The
	// receiver may be busy with its disk.
	SendStall = 10 * time.Second
	// InstallWait is the extra time for a snapshot, and for its receiver to accept more of it. The
	// receiver makes seven calls to the disk, and fails only if one of them takes its disk timeout.
	// A sender that gave up earlier would send the next snapshot.
	InstallWait = time.Minute
	// rpcInstallSnapshot is the first byte of raft's request to install a snapshot.
	rpcInstallSnapshot = 2
)

// clientConn is the end of a raft connection that sends requests and reads responses.
type clientConn struct {
	net.Conn
	// timeout limits the wait for the response. stall limits the wait until the receiver accepts
	// more of the request.
	timeout, stall time.Duration
	// firstWrite is set until the first part of a request is written.
	firstWrite bool
}

// SetDeadline is called by raft before each exchange. The time until the deadline becomes the limit
// for the response.
func (c *clientConn) SetDeadline(t time.Time) error {
	c.timeout, c.stall, c.firstWrite = time.Until(t), SendStall, true
	return nil
}

// Write sends a part of a request.
func (c *clientConn) Write(p []byte) (int, error) {
	if c.firstWrite && len(p) > 0 {
		c.firstWrite = false
		if p[0] == rpcInstallSnapshot {
			c.timeout, c.stall = c.timeout+InstallWait, c.stall+InstallWait
		}
	}
	if err := c.SetWriteDeadline(time.Now().Add(c.stall)); err != nil {
		return 0, err
	}
	return c.Conn.Write(p)
}

// Read waits for the response.
func (c *clientConn) Read(p []byte) (int, error) {
	if err := c.SetReadDeadline(time.Now().Add(c.timeout)); err != nil {
		return 0, err
	}
	return c.Conn.Read(p)
}

// serverConn is the end of a raft connection that reads requests and writes responses. It waits for
// the next request without a limit.
type serverConn struct {
	net.Conn
	// inRequest is set while a request is incomplete or has no response yet. hasDeadline is set
	// while reads have a deadline.
	inRequest, hasDeadline bool
}

// Read returns the next bytes of a request. It closes the connection if the sender is silent within
// a request.
func (c *serverConn) Read(p []byte) (int, error) {
	if c.inRequest || c.hasDeadline {
		var by time.Time
		if c.inRequest {
			by = time.Now().Add(ReceiveStall)
		}
		if err := c.SetReadDeadline(by); err != nil {
			return 0, err
		}
		c.hasDeadline = c.inRequest
	}
	n, err := c.Conn.Read(p)
	c.inRequest = c.inRequest || n > 0
	if errors.Is(err, os.ErrDeadlineExceeded) {
		_ = c.Close() // raft would read on
	}
	return n, err
}

// Write sends a part of a response.
func (c *serverConn) Write(p []byte) (int, error) {
	c.inRequest = false
	if err := c.SetWriteDeadline(time.Now().Add(ReceiveStall)); err != nil {
		return 0, err
	}
	return c.Conn.Write(p)
}
