package console

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/metasrv/metasrv"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// pageSize is the number of rows in a list.
const pageSize = 50

// page is one request for a page. Templates use its exported fields and methods.
type page struct {
	*console
	w          http.ResponseWriter
	r          *http.Request
	httpStatus int
	// ctx carries the caller's token.
	ctx context.Context
	// reads waits for the panels.
	reads sync.WaitGroup

	Title string
	Now   time.Time
	// Caller is nil before the login.
	Caller *metasrvpb.WhoAmIResponse
	// NoLeader says how old the state is, if the member knows no metasrv leader.
	NoLeader string
	// Static is true if the page doesn't refresh itself.
	Static bool
}

// render waits for all panels, and writes the named template within the layout.
func (p *page) render(name, title string, data any) error {
	p.reads.Wait()
	p.Title = title
	var html bytes.Buffer
	t := p.templates()
	err := errors.Join(t.ExecuteTemplate(&html, "header", p), t.ExecuteTemplate(&html, name, data))
	if bytes.Contains(html.Bytes(), []byte("RCU")) || bytes.Contains(html.Bytes(), []byte("WCU")) { // also in messages of the cluster
		err = errors.Join(err, t.ExecuteTemplate(&html, "units", nil))
	}
	if err := errors.Join(err, t.ExecuteTemplate(&html, "footer", p)); err != nil {
		return status.Error(codes.Internal, err.Error())
	}
	p.w.Header().Set("Content-Type", "text/html; charset=utf-8")
	p.w.WriteHeader(p.httpStatus)
	_, _ = html.WriteTo(p.w) // fails only if the client has disconnected
	return nil
}

// redirect leads to another page. http.Redirect would drop the prefix of a proxy.
func (p *page) redirect(href string) error {
	p.w.Header().Set("Location", p.Root()+href)
	p.w.WriteHeader(http.StatusSeeOther)
	return nil
}

// Root returns the relative URL of the overview. It is the base of all links.
func (p *page) Root() string {
	return cmp.Or(strings.Repeat("../", strings.Count(p.r.URL.EscapedPath(), "/")-1), "./")
}

// Param returns a parameter of the query or the form.
func (p *page) Param(name string) string {
	return strings.ToValidUTF8(strings.TrimSpace(p.r.Form.Get(name)), "?")
}

// number returns a numeric parameter, or 0.
func (p *page) number(name string) uint64 {
	n, _ := strconv.ParseUint(p.Param(name), 10, 64)
	return n
}

// With returns a link to this page with changed parameters. An empty value removes a parameter.
func (p *page) With(namesAndValues ...string) string {
	query := p.r.URL.Query()
	for pair := range slices.Chunk(namesAndValues, 2) {
		if query.Set(pair[0], pair[1]); pair[1] == "" {
			query.Del(pair[0])
		}
	}
	return strings.TrimSuffix("."+p.r.URL.EscapedPath()+"?"+query.Encode(), "?")
}

// CanAct reports whether the page offers actions. The API enforces the role.
func (p *page) CanAct() bool {
	role := p.Caller.GetRole()
	return p.NoLeader == "" && (role == metasrvpb.Role_ROLE_ADMIN || role == metasrvpb.Role_ROLE_OPERATOR)
}

type link struct {
	Text, Href string
	Current    bool
}

// Navigation returns the main links.
func (p *page) Navigation() []link {
	section := strings.Split(p.r.URL.Path, "/")[1]
	if section == "events" || section == "procedures" || section == "decisions" {
		section = "activity"
	}
	links := []link{{"Overview", "./", section == ""}}
	for _, name := range []string{"Activity", "Load", "Nodes", "Tables", "Regions", "Rules", "Settings", "Backups", "Production", "Audit"} {
		links = append(links, link{name, strings.ToLower(name), strings.EqualFold(name, section)})
	}
	return links
}

// Tabs returns a link to the first page for each value of a parameter.
func (p *page) Tabs(name string, valuesAndTexts ...string) (links []link) {
	for pair := range slices.Chunk(valuesAndTexts, 2) {
		links = append(links, link{pair[1], p.With(name, pair[0], "from", "", "after", ""), p.Param(name) == pair[0]})
	}
	return links
}

// pager has the links below a list.
type pager struct{ Position, First, Previous, Next string }

// paginate returns the part of all that begins at the offset in the named parameter.
func paginate[T any](p *page, param string, all []T, size int) ([]T, pager) {
	if len(all) <= size {
		return all, pager{}
	}
	from := int(min(p.number(param), uint64((len(all)-1)/size*size)))
	to := min(from+size, len(all))
	links := pager{Position: fmt.Sprintf("%d–%d of %s", from+1, to, formatCount(len(all)))}
	if from > 0 {
		links.Previous = p.With(param, strconv.Itoa(max(0, from-size)))
	}
	if to < len(all) {
		links.Next = p.With(param, strconv.Itoa(to))
	}
	return all[from:to], links
}

// TokenPager returns the links for a list that the API pages. The parameter "after" has the token.
func (p *page) TokenPager(next string) pager { return p.tokenPager("after", next) }

func (p *page) tokenPager(param, next string) (links pager) {
	if p.Param(param) != "" {
		links.First = p.With(param, "", "from", "")
	}
	if next != "" {
		links.Next = p.With(param, next, "from", "")
	}
	return links
}

func parseID(text string) (uint64, error) {
	id, err := strconv.ParseUint(text, 10, 64)
	if err != nil || id == 0 {
		return 0, metasrv.InvalidArgument("", "%q is not an id", text)
	}
	return id, nil
}

func head[T any](list []T, n int) []T { return list[:min(n, len(list))] }
