// Package console is the web console of metasrv. It renders pages on the server, and knows the
// cluster only through the public gRPC API. DESIGN.md has its rules.
package console

import (
	"bytes"
	"embed"
	"errors"
	"fmt"
	"hash/crc32"
	"html/template"
	"net/http"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/metasrv/metasrv"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

//go:embed templates static
var files embed.FS

const (
	contentSecurityPolicy = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; " +
		"form-action 'self'; base-uri 'self'; frame-ancestors 'none'"
	// maxPages limits the pages in progress, and so the memory of their results.
	maxPages     = 32
	maxFormBytes = 16 << 10
)

// parsedTemplates are parsed on first use, because many members never serve a page.
var parsedTemplates = sync.OnceValue(func() *template.Template {
	return template.Must(template.New("").Funcs(templateFuncs).Funcs(new(nodeNames).templateFuncs()).ParseFS(files, "templates/*.html"))
})

// templatesWith returns a copy of the templates that shows the given names.
func templatesWith(names *nodeNames) *template.Template {
	return template.Must(parsedTemplates().Clone()).Funcs(names.templateFuncs())
}

type console struct {
	conn        grpc.ClientConnInterface
	audit       metasrvpb.AuditClient
	auth        metasrvpb.AuthClient
	catalog     metasrvpb.CatalogClient
	cluster     metasrvpb.ClusterClient
	maintenance metasrvpb.MaintenanceClient
	scheduler   metasrvpb.SchedulerClient
	cache       cache
	slots       chan struct{}
	names       nodeNames
	templates   func() *template.Template
}

// New returns the console, for paths from "/". All of its links are relative, so it works below any
// prefix that is stripped. conn must forward calls to the metasrv leader, except for stale reads.
// The caller must check the Host header, and refuse cross-origin requests.
func New(conn grpc.ClientConnInterface) http.Handler {
	c := &console{
		auth: metasrvpb.NewAuthClient(conn), catalog: metasrvpb.NewCatalogClient(conn), cluster: metasrvpb.NewClusterClient(conn),
		maintenance: metasrvpb.NewMaintenanceClient(conn), scheduler: metasrvpb.NewSchedulerClient(conn), slots: make(chan struct{}, maxPages),
		audit: metasrvpb.NewAuditClient(conn), conn: conn,
	}
	c.templates = sync.OnceValue(func() *template.Template { return templatesWith(&c.names) })
	mux := http.NewServeMux()
	for pattern, show := range map[string]func(*page) error{
		"GET /{$}":             showOverview,
		"GET /activity":        showActivity,
		"GET /events":          showEvents,
		"GET /procedures":      showProcedures,
		"GET /procedures/{id}": showProcedure,
		"GET /decisions":       showDecisions,
		"GET /decisions/{id}":  showDecision,
		"GET /load":            showLoad,
		"GET /nodes":           showNodes,
		"GET /nodes/{id}":      showNode,
		"GET /tables":          showTables,
		"GET /tables/{name}":   showTable,
		"GET /regions":         showRegions,
		"GET /regions/{id...}": showRegion,
		"GET /rules":           showRules,
		"GET /settings":        showSettings,
		"GET /backups":         showBackups,
		"GET /production":      showProduction,
		"GET /audit":           showAudit,
		"GET /search":          showSearch,
		"GET /actions/{name}":  serveAction,
		"POST /actions/{name}": serveAction,
		"GET /":                func(*page) error { return errNoPage },
	} {
		mux.Handle(pattern, c.handle(authenticated(show)))
	}
	mux.Handle("GET /login", c.handle(showLogin))
	mux.Handle("POST /login", c.handle(logIn))
	mux.Handle("POST /logout", c.handle(logOut))
	mux.HandleFunc("GET /static/{file...}", serveStatic)
	return mux
}

var errNoPage = status.Error(codes.NotFound, "there is no such page")

// handle turns show into a handler. If show fails, it must not have written a response.
func (c *console) handle(show func(*page) error) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Security-Policy", contentSecurityPolicy)
		w.Header().Set("Referrer-Policy", "same-origin")
		r.Body = http.MaxBytesReader(w, r.Body, maxFormBytes)
		p := &page{console: c, w: w, r: r, ctx: r.Context(), httpStatus: http.StatusOK, Now: time.Now()}
		err := r.ParseForm()
		if err != nil {
			err = metasrv.InvalidArgument("", "the request is invalid: %v", err)
		} else {
			err = show(p)
		}
		if err == nil {
			return
		}
		p.httpStatus = httpStatusOf(err)
		p.Static = p.httpStatus < http.StatusInternalServerError || r.Method != http.MethodGet
		if p.render("error", http.StatusText(p.httpStatus), reasonOf(err)) != nil {
			http.Error(w, reasonOf(err), p.httpStatus)
		}
	}
}

func httpStatusOf(err error) int {
	switch code := status.Code(err); {
	case code == codes.NotFound:
		return http.StatusNotFound
	case code == codes.InvalidArgument, errors.Is(err, metasrv.ErrInvalidArgument):
		return http.StatusBadRequest
	case code == codes.Unauthenticated, code == codes.PermissionDenied:
		return http.StatusForbidden
	case code == codes.Internal:
		return http.StatusInternalServerError
	case code == codes.FailedPrecondition, code == codes.Aborted:
		return http.StatusConflict
	}
	return http.StatusServiceUnavailable
}

// serveStatic sends an ETag, because embedded files have no time and change with an upgrade.
func serveStatic(w http.ResponseWriter, r *http.Request) {
	name := r.PathValue("file")
	content, err := files.ReadFile("static/" + name)
	if err != nil {
		http.NotFound(w, r)
		return
	}
	w.Header().Set("Cache-Control", "no-cache")
	w.Header().Set("ETag", fmt.Sprintf(`"%x"`, crc32.ChecksumIEEE(content)))
	http.ServeContent(w, r, name, time.Time{}, bytes.NewReader(content))
}
