package console

import (
	"net"
	"net/http"
	"net/url"
	"path"
	"slices"
	"strings"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// cookieName has the port, so that tunnels to two clusters don't replace each other's login.
func (p *page) cookieName() string { return "metasrv_token" + (&url.URL{Host: p.r.Host}).Port() }

// authenticated calls show for a known caller, and leads others to the login.
func authenticated(show func(*page) error) func(*page) error {
	return func(p *page) error {
		err := p.authenticate(p.token())
		if status.Code(err) == codes.Unauthenticated {
			return p.redirect("login?next=" + url.QueryEscape(p.With()))
		}
		if err != nil {
			return err
		}
		select {
		case p.slots <- struct{}{}:
			defer func() { <-p.slots }()
		case <-p.ctx.Done():
			return p.ctx.Err()
		}
		members, err := p.cluster.ListMembers(p.ctx, stale(&metasrvpb.ListMembersRequest{}))
		if err == nil && !slices.ContainsFunc(members.GetMembers(), (*metasrvpb.Member).GetLeader) {
			p.NoLeader = describeAge(members.GetHeader())
		}
		p.refreshNodeNames()
		return show(p)
	}
}

// token returns the token in the cookie, or else the bearer token that a proxy may have added.
func (p *page) token() string {
	if cookie, err := p.r.Cookie(p.cookieName()); err == nil {
		token, _ := url.QueryUnescape(cookie.Value)
		return token
	}
	if scheme, token, _ := strings.Cut(p.r.Header.Get("Authorization"), " "); strings.EqualFold(scheme, "bearer") {
		return token
	}
	return ""
}

// authenticate sets p.Caller. Without a token, the client certificate counts.
func (p *page) authenticate(token string) (err error) {
	if strings.ContainsFunc(token, func(c rune) bool { return c < ' ' || c > '~' }) {
		return status.Error(codes.Unauthenticated, "this text has characters that no token has")
	}
	if token != "" {
		p.ctx = metadata.AppendToOutgoingContext(p.ctx, "authorization", "Bearer "+token)
	}
	p.Caller, err = p.auth.WhoAmI(p.ctx, stale(&metasrvpb.WhoAmIRequest{}))
	return err
}

// LoggedIn reports whether the browser has a token to forget.
func (p *page) LoggedIn() bool { return len(p.r.CookiesNamed(p.cookieName())) > 0 }

type loginPage struct {
	Next, Failure string
	// Unsafe is true if the token would cross the network in plaintext.
	Unsafe bool
	// Retry is true after a link from another site. The browser has then withheld the cookie, and
	// sends it if this page opens Next again.
	Retry bool
}

func (p *page) renderLogin(failure error) error {
	p.Static = true
	return p.render("login", "Log in", loginPage{p.nextPage(), reasonOf(failure), !p.isConfidential(), p.r.Header.Get("Sec-Fetch-Site") == "cross-site"})
}

func showLogin(p *page) error { return p.renderLogin(nil) }

func logIn(p *page) error {
	if !p.isConfidential() {
		p.httpStatus = http.StatusForbidden
		return p.renderLogin(nil)
	}
	token := strings.TrimPrefix(p.Param("token"), "\ufeff") // from a file that Windows has saved
	if err := p.authenticate(token); err != nil {
		p.httpStatus = httpStatusOf(err)
		return p.renderLogin(err)
	}
	p.setToken(token, 0)
	return p.redirect(p.nextPage())
}

func logOut(p *page) error {
	p.setToken("", -1)
	return p.redirect("./")
}

// setToken sets the cookie. Without a path, it applies to the console below any prefix.
func (p *page) setToken(token string, maxAge int) {
	http.SetCookie(p.w, &http.Cookie{
		Name: p.cookieName(), Value: url.QueryEscape(token), MaxAge: maxAge, HttpOnly: true, SameSite: http.SameSiteStrictMode, Secure: p.isHTTPS(),
	})
}

// nextPage returns the page to show after the login. It is always within the console.
func (p *page) nextPage() string {
	next, err := url.Parse(p.Param("next"))
	if err != nil {
		return "./"
	}
	return "." + (&url.URL{Path: path.Clean("/" + next.Path), RawQuery: next.Query().Encode()}).String()
}

func (p *page) isHTTPS() bool {
	return p.r.TLS != nil || strings.HasPrefix(p.r.Header.Get("X-Forwarded-Proto"), "https")
}

// isConfidential reports whether the browser uses HTTPS, or calls its own machine.
func (p *page) isConfidential() bool {
	host := (&url.URL{Host: p.r.Host}).Hostname()
	return p.isHTTPS() || host == "localhost" || net.ParseIP(host).IsLoopback()
}
