package memnet

import (
	"bytes"
	"errors"
	"io"
	"net"
	"os"
	"sync"
	"syscall"
	"time"
)

// windowBytes is the flow control window of a connection, per direction. Writes block while this
// much data is unread.
const windowBytes = 1 << 20

var errReset error = syscall.ECONNRESET

// conn is one end of a connection.
type conn struct {
	net           *Net
	local, remote string
	in, out       *pipe
	once          sync.Once
}

func (c *conn) Read(p []byte) (int, error)  { return c.in.read(p) }
func (c *conn) Write(p []byte) (int, error) { return c.out.write(p, c.in) }

// Close closes both directions. The peer still receives the data sent so far, followed by EOF.
func (c *conn) Close() error {
	c.once.Do(func() {
		c.net.mu.Lock()
		defer c.net.mu.Unlock()
		delete(c.net.conns, c)
		c.out.closeWrite()
		c.in.closeRead()
	})
	return nil
}

func (c *conn) LocalAddr() net.Addr  { return localAddress{address(c.local), c} }
func (c *conn) RemoteAddr() net.Addr { return address(c.remote) }

// localAddress leads to the counters of a connection, as the address of a socket does.
type localAddress struct {
	address
	conn *conn
}

// Counters returns the sent bytes that have arrived, the sent bytes that have not, and the received
// bytes.
func (a localAddress) Counters() (acked, queued, received uint64) {
	c := a.conn
	c.net.mu.Lock()
	defer c.net.mu.Unlock()
	if !c.in.link.held { // or else the acknowledgements are lost
		c.out.ackedBytes = c.out.arrivedBytes()
	}
	return c.out.ackedBytes, c.out.sentBytes - c.out.ackedBytes, c.in.arrivedBytes()
}

func (c *conn) SetDeadline(t time.Time) error {
	return errors.Join(c.SetReadDeadline(t), c.SetWriteDeadline(t))
}

func (c *conn) SetReadDeadline(t time.Time) error {
	c.net.mu.Lock()
	defer c.net.mu.Unlock()
	c.in.readDeadline = t
	c.in.wake()
	return nil
}

func (c *conn) SetWriteDeadline(t time.Time) error {
	c.net.mu.Lock()
	defer c.net.mu.Unlock()
	c.out.writeDeadline = t
	c.out.wake()
	return nil
}

// pipe is one direction of a connection. Net.mu guards it.
type pipe struct {
	net     *Net
	link    *link
	chunks  []chunk
	bytes   int
	changed chan struct{}
	// unsent has the writes that are not on the link yet. paused is set while the link is busy with
	// earlier data.
	unsent [][]byte
	paused bool
	// sentBytes counts all data that the pipe has accepted. ackedBytes is the part that the
	// sender has last seen arrive.
	sentBytes, ackedBytes uint64
	// lastArrival is the arrival time of the latest chunk. Later chunks arrive after it.
	lastArrival                 time.Time
	readDeadline, writeDeadline time.Time
	// closed is set when the sender has ended the stream, and readerClosed when the reader has
	// closed its end. broken is set when the connection was reset, so the data in transit is lost.
	closed, readerClosed, broken bool
}

// chunk holds the data of one write and its arrival time. A chunk with nil data marks EOF.
type chunk struct {
	data    []byte
	arrival time.Time
}

func newPipe(n *Net, l *link) *pipe { return &pipe{net: n, link: l, changed: make(chan struct{})} }

// wake wakes the blocked reader and writer. Like all pipe methods except read and write, it
// requires Net.mu to be held.
func (p *pipe) wake() {
	close(p.changed)
	p.changed = make(chan struct{})
}

func (p *pipe) reset() {
	p.broken = true
	p.wake()
}

func (p *pipe) closeWrite() {
	if !p.closed {
		p.closed = true
		p.send(nil)
	}
}

func (p *pipe) closeRead() {
	p.readerClosed = true
	p.wake()
}

func (p *pipe) send(data []byte) {
	p.unsent = append(p.unsent, data)
	p.bytes += len(data)
	p.sentBytes += uint64(len(data))
	p.transmit()
}

// arrivedBytes counts the data that has been read, or could be read now.
func (p *pipe) arrivedBytes() uint64 {
	arrived := p.sentBytes - uint64(p.bytes)
	for _, c := range p.chunks {
		if p.link.held || c.arrival.After(time.Now()) {
			break
		}
		arrived += uint64(len(c.data))
	}
	return arrived
}

// deliver lets data arrive after the given time, and after all earlier data.
func (p *pipe) deliver(data []byte, after time.Duration) {
	due := time.Now().Add(after)
	if due.Before(p.lastArrival) {
		due = p.lastArrival
	}
	p.lastArrival = due
	p.chunks = append(p.chunks, chunk{data, due})
	p.wake()
}

func (p *pipe) read(b []byte) (int, error) {
	p.net.mu.Lock()
	defer p.net.mu.Unlock()
	for {
		now := time.Now()
		switch {
		case p.readerClosed:
			return 0, net.ErrClosed
		case p.broken:
			return 0, errReset
		case isExpired(p.readDeadline, now):
			return 0, os.ErrDeadlineExceeded
		case len(b) == 0:
			return 0, nil
		}
		next := p.readDeadline
		if len(p.chunks) > 0 && !p.link.held {
			head := &p.chunks[0]
			if !head.arrival.After(now) {
				return p.readArrived(b, now)
			}
			if next.IsZero() || head.arrival.Before(next) {
				next = head.arrival
			}
		}
		p.wait(next, now)
	}
}

// readArrived reads all chunks that have arrived and fit into b, as a read of TCP does.
func (p *pipe) readArrived(b []byte, now time.Time) (int, error) {
	n, err := p.readChunk(&p.chunks[0], b)
	for err == nil && n < len(b) && len(p.chunks) > 0 && p.chunks[0].data != nil && !p.chunks[0].arrival.After(now) {
		var more int
		more, err = p.readChunk(&p.chunks[0], b[n:])
		n += more
	}
	return n, err
}

// readChunk copies data from the first chunk to b.
func (p *pipe) readChunk(head *chunk, b []byte) (int, error) {
	if head.data == nil {
		return 0, io.EOF // the EOF chunk stays queued for later reads
	}
	count := copy(b, head.data)
	head.data = head.data[count:]
	p.bytes -= count
	if len(head.data) == 0 {
		p.chunks = p.chunks[1:]
	}
	p.wake()
	return count, nil
}

// write fails for a closed reader only when its EOF has arrived through back, as in TCP. After a
// failed write, gRPC retries without a pause until a read fails too, which stops simulated time.
func (p *pipe) write(b []byte, back *pipe) (int, error) {
	p.net.mu.Lock()
	defer p.net.mu.Unlock()
	written := 0
	for {
		now := time.Now()
		closing := p.readerClosed && !back.link.held
		switch {
		case p.closed:
			return written, net.ErrClosed
		case p.broken, closing && isExpired(back.lastArrival, now):
			return written, errReset
		case isExpired(p.writeDeadline, now):
			return written, os.ErrDeadlineExceeded
		case len(b) == 0:
			return 0, nil
		case p.bytes < windowBytes:
			written += p.accept(b[written:])
			if written == len(b) {
				return written, nil
			}
			continue
		}
		next := p.writeDeadline
		if closing && (next.IsZero() || back.lastArrival.Before(next)) {
			next = back.lastArrival
		}
		p.wait(next, now)
	}
}

// accept sends b, and returns its length. On a link that is limited or lossy, it sends only as much
// as fits into the window.
func (p *pipe) accept(b []byte) int {
	if p.link.isShaped() {
		b = b[:min(len(b), max(windowBytes-p.bytes, segmentBytes))]
	}
	p.send(bytes.Clone(b))
	return len(b)
}

// wait blocks until the pipe changes or the given time is reached. It releases Net.mu meanwhile.
func (p *pipe) wait(until, now time.Time) {
	changed := p.changed
	p.net.mu.Unlock()
	defer p.net.mu.Lock()
	if until.IsZero() {
		<-changed
		return
	}
	timer := time.NewTimer(until.Sub(now))
	defer timer.Stop()
	select {
	case <-changed:
	case <-timer.C:
	}
}

func isExpired(deadline, now time.Time) bool { return !deadline.IsZero() && !now.Before(deadline) }
