package peernet

import (
	"errors"
	"net"
	"os"
	"time"
)

// These timeouts limit how long a raft connection may make no progress within a message.
//
// Raft's own timeouts are not enough. The sender has one deadline for the whole RPC, which can be
// hours for a snapshot (by default one second per 26 KB). The receiver has no deadline, and can't
// vote while it receives a snapshot. Raft's size-dependent timeout is kept only for the response to
// a snapshot.

const (
	// ReceiveStallTimeout is the receiver's timeout for each read within a raft request, and for
	// each write of the response.
	ReceiveStallTimeout = 5 * time.Second
	// SendStallTimeout is the sender's timeout for each write of a raft request. It allows for a
	// receiver that is busy with its disk.
	SendStallTimeout = 10 * time.Second
	// SnapshotInstallTimeout is added to the write and response timeouts when a snapshot is sent.
	// An install makes seven disk calls, each of which may take up to the disk timeout. A sender
	// that gave up earlier would needlessly send another snapshot.
	SnapshotInstallTimeout = time.Minute
	// rpcInstallSnapshot is the first byte of raft's request to install a snapshot.
	rpcInstallSnapshot = 2
)

// clientConn is the end of a raft connection that sends requests and reads responses.
type clientConn struct {
	net.Conn
	// responseTimeout is the timeout for reading the response. writeTimeout is the timeout for each
	// write of the request.
	responseTimeout, writeTimeout time.Duration
	// firstWrite is set until the first part of a request is written.
	firstWrite bool
}

// SetDeadline converts t into the timeout for reading the response. Raft calls it before each RPC.
func (c *clientConn) SetDeadline(t time.Time) error {
	c.responseTimeout, c.writeTimeout, c.firstWrite = time.Until(t), SendStallTimeout, true
	return nil
}

// Write sends a part of a request.
func (c *clientConn) Write(p []byte) (int, error) {
	if c.firstWrite && len(p) > 0 {
		c.firstWrite = false
		if p[0] == rpcInstallSnapshot {
			c.responseTimeout, c.writeTimeout = c.responseTimeout+SnapshotInstallTimeout, c.writeTimeout+SnapshotInstallTimeout
		}
	}
	if err := c.SetWriteDeadline(time.Now().Add(c.writeTimeout)); err != nil {
		return 0, err
	}
	return c.Conn.Write(p)
}

// Read waits for the response.
func (c *clientConn) Read(p []byte) (int, error) {
	if err := c.SetReadDeadline(time.Now().Add(c.responseTimeout)); err != nil {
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

// Read reads the next bytes of a request. It closes the connection if the sender stalls
// mid-request.
func (c *serverConn) Read(p []byte) (int, error) {
	if c.inRequest || c.hasDeadline {
		var by time.Time
		if c.inRequest {
			by = time.Now().Add(ReceiveStallTimeout)
		}
		if err := c.SetReadDeadline(by); err != nil {
			return 0, err
		}
		c.hasDeadline = c.inRequest
	}
	n, err := c.Conn.Read(p)
	c.inRequest = c.inRequest || n > 0
	if errors.Is(err, os.ErrDeadlineExceeded) {
		_ = c.Close() // otherwise raft would keep reading
	}
	return n, err
}

// Write sends a part of a response.
func (c *serverConn) Write(p []byte) (int, error) {
	c.inRequest = false
	if err := c.SetWriteDeadline(time.Now().Add(ReceiveStallTimeout)); err != nil {
		return 0, err
	}
	return c.Conn.Write(p)
}
