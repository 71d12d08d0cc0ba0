package links

import (
	"bufio"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
)

// owner returns the name of the process that has dialled an accepted connection. All processes
// dial from 127.0.0.1, so the address alone doesn't identify the process. The name is empty if no
// process with a name has the socket.
func (l *Links) owner(conn net.Conn) string {
	inode := socketOf(conn.RemoteAddr(), conn.LocalAddr())
	if inode == "" {
		return ""
	}
	owner := ""
	l.pids.Range(func(name, pid any) bool {
		files, _ := filepath.Glob(fmt.Sprintf("/proc/%d/fd/*", pid)) // the pattern is valid
		for _, file := range files {
			if target, _ := os.Readlink(file); target == "socket:["+inode+"]" {
				owner = name.(string)
				return false
			}
		}
		return true
	})
	return owner
}

// socketOf returns the inode of the socket with two addresses, from the kernel's list. Sockets with
// different remote addresses may have the same local address.
func socketOf(local, remote net.Addr) string {
	listed := func(addr net.Addr) string { return fmt.Sprintf("0100007F:%04X", addr.(*net.TCPAddr).Port) }
	from, to := listed(local), listed(remote)
	list, err := os.Open("/proc/net/tcp")
	if err != nil {
		return ""
	}
	defer func() { _ = list.Close() }()
	for lines := bufio.NewScanner(list); lines.Scan(); {
		if fields := strings.Fields(lines.Text()); len(fields) > 9 && fields[1] == from && fields[2] == to {
			return fields[9]
		}
	}
	return ""
}
