package peernet

import (
	"errors"
	"net"
	"os"
	"slices"
	"sync"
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
	// writeChunkBytes is how much must be written within one write timeout.
	writeChunkBytes = 64 << 10
	// The kernel accepts up to maxSendBufferBytes before they are sent. A response may be late by
	// the time that they take at slowestLinkRate, in bytes per second.
	maxSendBufferBytes, slowestLinkRate = 4 << 20, 128 << 10
)

// writeWithProgress writes p in chunks, each of which has the given timeout.
func writeWithProgress(conn net.Conn, p []byte, timeout time.Duration) (written int, err error) {
	for chunk := range slices.Chunk(p, writeChunkBytes) {
		if err := conn.SetWriteDeadline(time.Now().Add(timeout)); err != nil {
			return written, err
		}
		n, err := conn.Write(chunk)
		written += n
		if err != nil {
			return written, err
		}
	}
	return written, nil
}

// drainTime returns how long the end of a request may still be on its way after it was written.
func drainTime(requestBytes int) time.Duration {
	return time.Duration(min(requestBytes, maxSendBufferBytes)/slowestLinkRate) * time.Second
}

// patientConn carries one request of the peer protocol. Its deadline moves on while bytes flow.
type patientConn struct {
	net.Conn
	deadline time.Time
	timeout  time.Duration
}

// Write sends the request.
func (c *patientConn) Write(p []byte) (int, error) {
	c.deadline = c.deadline.Add(drainTime(len(p)))
	if err := c.SetWriteDeadline(c.deadline); err != nil {
		return 0, err
	}
	return c.Conn.Write(p)
}

// Read reads the next bytes of the response.
func (c *patientConn) Read(p []byte) (int, error) {
	if err := c.SetReadDeadline(c.deadline); err != nil {
		return 0, err
	}
	n, err := c.Conn.Read(p)
	c.deadline = time.Now().Add(c.timeout)
	return n, err
}

// clientConn is the end of a raft connection that sends requests and reads responses. It takes
// raft's deadlines as the boundaries between messages. In a pipeline, one goroutine sends while
// another one reads.
type clientConn struct {
	net.Conn
	mu sync.Mutex
	// sending is the request that is being written, and awaited the one whose response is read.
	sending, awaited *sentRequest
	// queued has the requests of a pipeline whose responses come after that one.
	queued []*sentRequest
	// responseTimeout is the timeout for reading the response.
	responseTimeout time.Duration
}

// sentRequest is what the timeouts of a request depend on.
type sentRequest struct {
	// bytes is how much of the request is written.
	bytes int
	// installTime is added to the timeouts if the request is a snapshot.
	installTime time.Duration
}

func newClientConn(conn net.Conn) *clientConn {
	first := &sentRequest{}
	return &clientConn{Conn: conn, sending: first, awaited: first}
}

// SetDeadline converts t into the timeout for reading the response. Raft calls it before each RPC
// outside a pipeline.
func (c *clientConn) SetDeadline(t time.Time) error {
	return errors.Join(c.SetWriteDeadline(t), c.SetReadDeadline(t))
}

// SetWriteDeadline begins a request.
func (c *clientConn) SetWriteDeadline(time.Time) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.sending = &sentRequest{}
	c.queued = append(c.queued, c.sending)
	return nil
}

// SetReadDeadline begins the wait for the next response, and converts t into its timeout.
func (c *clientConn) SetReadDeadline(t time.Time) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.responseTimeout = time.Until(t)
	if len(c.queued) > 0 {
		c.awaited = c.queued[0]
		c.queued = slices.Delete(c.queued, 0, 1)
	}
	return nil
}

// Write sends a part of a request.
func (c *clientConn) Write(p []byte) (int, error) {
	c.mu.Lock()
	if c.sending.bytes == 0 && len(p) > 0 && p[0] == rpcInstallSnapshot {
		c.sending.installTime = SnapshotInstallTimeout
	}
	c.sending.bytes += len(p)
	timeout := SendStallTimeout + c.sending.installTime
	c.mu.Unlock()
	return writeWithProgress(c.Conn, p, timeout)
}

// Read waits for the response.
func (c *clientConn) Read(p []byte) (int, error) {
	c.mu.Lock()
	timeout := c.responseTimeout + max(c.awaited.installTime, drainTime(c.awaited.bytes))
	c.mu.Unlock()
	if err := c.Conn.SetReadDeadline(time.Now().Add(timeout)); err != nil {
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
	intake                 *intakeTracker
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
	c.intake.handled(c)
	n, err := c.Conn.Read(p)
	if n > 0 {
		c.intake.received(c, n, c.inRequest)
		c.inRequest = true
	}
	if errors.Is(err, os.ErrDeadlineExceeded) {
		_ = c.Close() // otherwise raft would keep reading
	}
	return n, err
}

// Close closes the connection, also within a request.
func (c *serverConn) Close() error {
	c.intake.handled(c)
	return c.Conn.Close()
}

// Write sends a part of a response.
func (c *serverConn) Write(p []byte) (int, error) {
	c.inRequest = false
	c.intake.handled(c)
	// Until its next read, raft is busy with the pipelined requests that it has buffered.
	defer c.intake.received(c, 0, false)
	if err := c.SetWriteDeadline(time.Now().Add(ReceiveStallTimeout)); err != nil {
		return 0, err
	}
	return c.Conn.Write(p)
}
