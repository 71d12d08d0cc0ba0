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

// firstPort and portCount define the range from which ReserveAddrs picks ports. It is below the
// ephemeral range, so the kernel never gives a stopped server's port to an outgoing connection.
const firstPort, portCount = 12000, 20000

// reserved holds one UDP socket per port that ReserveAddrs has returned. Each socket acts as a
// cross-process lock on the port number, without blocking TCP listeners. The slice keeps the
// sockets from being garbage collected.
var reserved struct {
	sync.Mutex
	sockets []net.PacketConn
}

// ReserveAddrs returns n free loopback TCP addresses, and reserves them until this process exits.
// So a parallel test can't take the port of a server that is temporarily stopped.
func ReserveAddrs(n int) ([]string, error) {
	addrs := make([]string, 0, n)
	for tries := 0; len(addrs) < n; tries++ {
		port := firstPort + rand.IntN(portCount)
		if err := reserve(port); err == nil {
			addrs = append(addrs, loopbackAddr(port))
		} else if tries > 100*n {
			return nil, err
		}
	}
	return addrs, nil
}

func loopbackAddr(port int) string { return fmt.Sprintf("127.0.0.1:%d", port) }

// reserve reserves port until this process exits. It fails if the port is already reserved or in
// use.
func reserve(port int) error {
	socket, err := net.ListenPacket("udp", loopbackAddr(port))
	if err != nil {
		return err
	}
	if err := checkBindable(port); err != nil {
		return errors.Join(fmt.Errorf("%s: %w", loopbackAddr(port), err), socket.Close())
	}
	reserved.Lock()
	defer reserved.Unlock()
	reserved.sockets = append(reserved.sockets, socket)
	return nil
}

// checkBindable returns an error if the TCP port is in use. It binds without listening, because a
// concurrently forked child would inherit a listener and block the port until exec.
func checkBindable(port int) error {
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
