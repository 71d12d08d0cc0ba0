package links

import (
	"bufio"
	"bytes"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
)

// dialerName returns the name of the registered process that dialled conn, or "". It looks up the
// socket in /proc, because all processes dial from 127.0.0.1.
func (l *ProxyNetwork) dialerName(conn net.Conn) string {
	inode := socketInode(conn.RemoteAddr(), conn.LocalAddr())
	if inode == "" || inode == "0" { // 0: the dialer has given up
		return ""
	}
	// This process comes last, because it has a file for each connection that waits for a lookup.
	self := ""
	for name, pid := range l.pids.Range {
		if pid == os.Getpid() {
			self = name.(string)
		} else if hasSocket(pid.(int), inode) {
			return name.(string)
		}
	}
	if self == "" || !hasSocket(os.Getpid(), inode) {
		return ""
	}
	return self
}

func hasSocket(pid int, inode string) bool {
	files, _ := filepath.Glob(fmt.Sprintf("/proc/%d/fd/*", pid)) // the pattern is valid
	for _, file := range files {
		if target, _ := os.Readlink(file); target == "socket:["+inode+"]" {
			return true
		}
	}
	return false
}

// socketInode looks up a socket's inode in /proc/net/tcp. It matches both addresses, because
// several sockets can share a local address.
func socketInode(local, remote net.Addr) string {
	listed := func(addr net.Addr) string { return fmt.Sprintf("0100007F:%04X", addr.(*net.TCPAddr).Port) }
	addresses := []byte(listed(local) + " " + listed(remote))
	list, err := os.Open("/proc/net/tcp")
	if err != nil {
		return ""
	}
	defer func() { _ = list.Close() }()
	for lines := bufio.NewScanner(list); lines.Scan(); {
		if !bytes.Contains(lines.Bytes(), addresses) {
			continue // splitting thousands of lines would stall the proxies under the race detector
		}
		if fields := strings.Fields(lines.Text()); len(fields) > 9 {
			return fields[9]
		}
	}
	return ""
}
