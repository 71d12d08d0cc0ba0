// Package ports finds free ports for processes that tests and demonstrations start.
package ports

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"sync"
)

// first and count define the range of ports. It is below the ports that systems use for outgoing
// connections and for listeners without a fixed port. So neither can take the port of a process
// that is away or has not started yet.
const first, count = 12000, 20000

// reserved has a UDP socket with the number of each TCP port that Free has returned. The socket
// doesn't hinder a TCP listener, but other calls of Free see it, also in other processes. This list
// keeps the garbage collector from closing the sockets.
var reserved struct {
	sync.Mutex
	sockets []net.PacketConn
}

// Free returns n free TCP addresses on loopback. While this process runs, no other call of Free
// returns them. So tests that run in parallel can't take the port of a process that is away.
func Free(n int) ([]string, error) {
	addrs := make([]string, 0, n)
	for tries := 0; len(addrs) < n; tries++ {
		addr := fmt.Sprintf("127.0.0.1:%d", first+rand.IntN(count)) //nolint:gosec // any port will do
		if err := reserve(addr); err == nil {
			addrs = append(addrs, addr)
		} else if tries > 100*n {
			return nil, err
		}
	}
	return addrs, nil
}

// reserve reserves an address until this process ends. It fails if the address is reserved or in
// use.
func reserve(addr string) error {
	socket, err := net.ListenPacket("udp", addr)
	if err != nil {
		return err
	}
	l, err := net.Listen("tcp", addr)
	if err == nil {
		err = l.Close()
	}
	if err != nil {
		return errors.Join(err, socket.Close())
	}
	reserved.Lock()
	defer reserved.Unlock()
	reserved.sockets = append(reserved.sockets, socket)
	return nil
}
