package client

import (
	"net"
	"strings"

	"github.com/metasrv/metasrv"
)

// ParseEndpoint normalizes text to host:port. It accepts host:port or a URL such as
// http://10.0.0.1:3002/, and returns metasrv.ErrInvalidArgument for anything else.
func ParseEndpoint(text string) (string, error) {
	scheme, addr, isURL := strings.Cut(strings.TrimSpace(text), "://")
	switch {
	case !isURL:
		addr = scheme
	case strings.EqualFold(scheme, "https"):
		return "", metasrv.InvalidArgument("Endpoints", "%q begins with https://, but must be host:port. Certificates turn TLS on", text)
	case !strings.EqualFold(scheme, "http"):
		return "", metasrv.InvalidArgument("Endpoints", "%q begins with %s://, but must be host:port", text, scheme)
	default:
		addr = strings.TrimSuffix(addr, "/")
	}
	host, port, err := net.SplitHostPort(addr)
	switch {
	case err != nil || port == "" || strings.Contains(port, "/"):
		return "", metasrv.InvalidArgument("Endpoints", "%q is not host:port. The gRPC port of metasrv is 3002 by default", text)
	case host == "":
		return "", metasrv.InvalidArgument("Endpoints", "%q has no host", text)
	}
	return addr, nil
}
