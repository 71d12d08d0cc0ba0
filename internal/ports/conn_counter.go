package ports

import "net"

// ConnCounter is a listener that counts and closes unexpected connections. Tests use it to verify
// that an address, such as a proxy, is never dialled.
type ConnCounter struct {
	// Addr is the listen address.
	Addr      string
	listener  net.Listener
	connCount chan int
}

// NewConnCounter starts a ConnCounter on a free loopback port.
func NewConnCounter() (*ConnCounter, error) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return nil, err
	}
	t := &ConnCounter{l.Addr().String(), l, make(chan int, 1)}
	go func() {
		for n := 0; ; n++ {
			conn, err := l.Accept()
			if err != nil {
				t.connCount <- n
				return
			}
			_ = conn.Close()
		}
	}()
	return t, nil
}

// Close stops the listener, and returns the number of connections that it accepted.
func (t *ConnCounter) Close() int {
	_ = t.listener.Close()
	return <-t.connCount
}
