package web

import (
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"regexp"
	"slices"
	"strings"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/server/internal/access"
	"github.com/metasrv/metasrv/server/internal/gateway"
	"github.com/metasrv/metasrv/server/internal/monitor"
)

// Gate protects the API and the console from foreign web pages and from unauthenticated machines.
type Gate struct {
	// Addrs are the member's own addresses, and AllowedHosts are further names from the operator.
	// localhost, IP addresses and the names in the member's certificate are known too.
	Addrs, AllowedHosts []string
	// TLS is nil on a plaintext port.
	TLS *access.TLS
	// AllowRemote admits other machines without a client certificate.
	AllowRemote bool
	// Upgraded is true if a release without the API has used the data folder. A tunnel to its
	// probes looks like a local client, so localhost must be among AllowedHosts.
	Upgraded bool
}

// protect passes the admitted requests to next, with their access.HTTPClient in the context. It
// calls refuse for the others.
func (g Gate) protect(next http.Handler, refuse func(http.ResponseWriter, error)) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		h := w.Header()
		h.Set("Content-Security-Policy", "default-src 'none'; frame-ancestors 'none'")
		h.Set("Cross-Origin-Resource-Policy", "same-origin")
		h.Set("X-Content-Type-Options", "nosniff")
		h.Set("Cache-Control", "no-store")
		client := clientOf(r)
		if err := g.check(r, client); err != nil {
			refuse(w, err)
			return
		}
		next.ServeHTTP(w, r.WithContext(access.WithHTTPClient(r.Context(), client)))
	})
}

func clientOf(r *http.Request) access.HTTPClient {
	client := access.HTTPClient{IP: ipOf(r.RemoteAddr)}
	if r.TLS != nil && len(r.TLS.VerifiedChains) > 0 {
		client.Chain = r.TLS.VerifiedChains[0]
	}
	return client
}

func (g Gate) check(r *http.Request, client access.HTTPClient) error {
	site := r.Header.Get("Sec-Fetch-Site")
	embedded := (site == "cross-site" || site == "same-site") && r.Header.Get("Sec-Fetch-Dest") != "document"
	onlyLocal := !g.AllowRemote && len(client.Chain) == 0
	switch host := hostOf(r.Host); {
	case !g.isKnownHost(host):
		return metasrv.ErrPermissionDenied.With("%.255q is not a known name of this member. If it is one, add it to --http-allowed-hosts", host)
	case onlyLocal && g.Upgraded && !hasHost(g.AllowedHosts, "localhost"):
		return metasrv.ErrPermissionDenied.With("the API and the console are closed, because this member was upgraded from a release without them. " +
			"Start it with --auth, or with --http-allow-unauthenticated if the network is trusted. " +
			"--http-allowed-hosts=localhost admits only this machine, and the clients of its tunnels and proxies")
	case onlyLocal && !g.isLocal(r):
		return metasrv.ErrPermissionDenied.With("without authentication, the API and the console serve only localhost. " +
			"Start the member with --auth, or with --http-allow-unauthenticated if the network is trusted")
	case onlyLocal && hidesClient(r):
		return metasrv.ErrPermissionDenied.With("this HTTP/1.0 request may come from another machine through a proxy. " +
			"Other machines need --auth or --http-allow-unauthenticated. For local clients, use HTTP/1.1 or let the proxy set Host and X-Forwarded-For")
	case embedded || new(http.CrossOriginProtection).Check(r) != nil:
		return metasrv.ErrPermissionDenied.With("requests from other web pages are refused. A proxy must pass on the Host header with its port")
	}
	return nil
}

// isKnownHost guards against DNS rebinding, which needs a name that the attacker controls.
func (g Gate) isKnownHost(host string) bool {
	if host == "localhost" || ipOf(host).IsValid() || hasHost(g.Addrs, host) || hasHost(g.AllowedHosts, host) {
		return true
	}
	return g.TLS != nil && g.TLS.Certs.Certificate().VerifyHostname(host) == nil
}

func hasHost(addrs []string, host string) bool {
	return slices.ContainsFunc(addrs, func(addr string) bool { return hostOf(addr) == host })
}

// isLocal reports whether r comes from this machine. Proxies and sidecars also dial from here, so
// the Host, both ends of the connection and all forwarded addresses must be on loopback.
func (g Gate) isLocal(r *http.Request) bool {
	if host := hostOf(r.Host); host != "localhost" && !ipOf(host).IsLoopback() && !ipOf(host).IsUnspecified() && !hasHost(g.AllowedHosts, host) {
		return false
	}
	for _, client := range forwardedClients(r) {
		if !ipOf(client).IsLoopback() {
			return false
		}
	}
	return ipOf(r.RemoteAddr).IsLoopback() && ipOf(localAddrOf(r)).IsLoopback()
}

// hidesClient recognises the defaults of nginx before 1.29.7: HTTP/1.0, no forwarded address, and
// the upstream as the Host. With that Host, a forwarded address may be the client's own claim.
func hidesClient(r *http.Request) bool {
	_, port, err := net.SplitHostPort(r.Host)
	return !r.ProtoAtLeast(1, 1) && (len(forwardedClients(r)) == 0 || err == nil && strings.HasSuffix(localAddrOf(r), ":"+port))
}

func localAddrOf(r *http.Request) string {
	return fmt.Sprint(r.Context().Value(http.LocalAddrContextKey))
}

// forwardedClients returns the addresses that proxies have added to r.
func forwardedClients(r *http.Request) []string {
	clients := slices.Concat(r.Header.Values("X-Forwarded-For"), r.Header.Values("X-Real-Ip"))
	for _, match := range forwardedFor.FindAllStringSubmatch(strings.Join(r.Header.Values("Forwarded"), ","), -1) {
		clients = append(clients, match[1])
	}
	return strings.FieldsFunc(strings.Join(clients, ","), func(c rune) bool { return c == ',' || c == ' ' })
}

// forwardedFor matches a client in the Forwarded header of RFC 7239.
var forwardedFor = regexp.MustCompile(`(?i)\bfor="?([^;,"]+)`)

// hostOf returns the host of an address in its canonical form. The port is optional.
func hostOf(addr string) string {
	if host, _, err := net.SplitHostPort(addr); err == nil {
		addr = host
	}
	return strings.ToLower(strings.TrimSuffix(strings.Trim(addr, "[]"), "."))
}

// ipOf returns the zero Addr if addr has no IP address.
func ipOf(addr string) netip.Addr {
	ip, _ := netip.ParseAddr(hostOf(addr))
	return ip.Unmap()
}

// Mount returns a handler for the API and the console. It passes all other paths to next.
func (g Gate) Mount(api, console, next http.Handler) http.Handler {
	api = g.protect(api, gateway.WriteError)
	console = http.StripPrefix("/ui", withRelativeRedirects(console))
	console = g.protect(console, func(w http.ResponseWriter, err error) { http.Error(w, err.Error(), http.StatusForbidden) })
	// http.ServeMux would clean keys such as a//b, and redirect to paths outside a proxy's prefix.
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch path := r.URL.Path; {
		case path == "/" || path == "/ui":
			w.Header().Set("Location", "ui/")
			w.WriteHeader(http.StatusFound)
		case strings.HasPrefix(path, "/ui/"):
			console.ServeHTTP(w, r)
		case path == "/openapi.json" || strings.HasPrefix(path+"/", "/v1/") && path != monitor.HealthPath:
			api.ServeHTTP(w, r)
		default:
			next.ServeHTTP(w, r)
		}
	})
}
