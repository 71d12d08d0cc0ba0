// Package hostport parses and classifies addresses of the form host:port.
package hostport

import (
	"fmt"
	"net"
	"strconv"
	"strings"
)

// Host returns the host part of addr, or a descriptive error if addr is not host:port.
func Host(addr string) (host string, err error) {
	if _, rest, isURL := strings.Cut(addr, "://"); isURL {
		return "", fmt.Errorf("it is a URL; write %s", strings.TrimSuffix(rest, "/"))
	}
	host, port, err := net.SplitHostPort(addr)
	if err != nil {
		return "", err
	}
	if n, err := strconv.Atoi(port); err != nil || n < 0 || n > 65535 {
		return "", fmt.Errorf("%q is not a port", port)
	}
	return host, nil
}

// IsLoopback reports whether host is "localhost" or a loopback IP address.
func IsLoopback(host string) bool {
	if host == "localhost" {
		return true
	}
	ip := net.ParseIP(host)
	return ip != nil && ip.IsLoopback()
}

// IsUnspecified reports whether host is empty or a wildcard address such as 0.0.0.0.
func IsUnspecified(host string) bool {
	ip := net.ParseIP(host)
	return host == "" || ip != nil && ip.IsUnspecified()
}
