// Package ports finds free ports for processes that tests and demonstrations start.
package ports

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"sync"
	"syscall"
)

// firstPort and portCount define the range of ports. It is below the ephemeral range, so the system
// can't assign the port of a stopped process to another socket.
const firstPort, portCount = 12000, 20000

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
		port := firstPort + rand.IntN(portCount)
		if err := reserve(port); err == nil {
			addrs = append(addrs, addr(port))
		} else if tries > 100*n {
			return nil, err
		}
	}
	return addrs, nil
}

func addr(port int) string { return fmt.Sprintf("127.0.0.1:%d", port) }

// reserve reserves a port until this process ends. It fails if the port is reserved or in use.
func reserve(port int) error {
	socket, err := net.ListenPacket("udp", addr(port))
	if err != nil {
		return err
	}
	if err := probe(port); err != nil {
		return errors.Join(fmt.Errorf("%s: %w", addr(port), err), socket.Close())
	}
	reserved.Lock()
	defer reserved.Unlock()
	reserved.sockets = append(reserved.sockets, socket)
	return nil
}

// probe returns an error if a TCP port has a listener. It binds the port, but doesn't listen. A
// process that is forked meanwhile has a copy of the socket until its exec, and a listening copy
// would keep the port in use.
func probe(port int) error {
	syscall.ForkLock.RLock()
	defer syscall.ForkLock.RUnlock()
	fd, err := syscall.Socket(syscall.AF_INET, syscall.SOCK_STREAM, 0)
	if err != nil {
		return err
	}
	return errors.Join(
		syscall.SetsockoptInt(fd, syscall.SOL_SOCKET, syscall.SO_REUSEADDR, 1),
		syscall.Bind(fd, &syscall.SockaddrInet4{Port: port, Addr: [4]byte{127, 0, 0, 1}}),
		syscall.Close(fd),
	)
}
