package gateway

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"net"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	rpccode "google.golang.org/genproto/googleapis/rpc/code"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/server/internal/rpcerr"
)

var update = flag.Bool("update", false, "write docs/errors.md")

// errorDefinition matches the source text that defines an error, and captures its reason.
var errorDefinition = regexp.MustCompile(`= (?:defineError\(|&metasrv\.Error\{).*"([A-Z_]+)"`)

// datanodeErrors has the errors of error.go that members never return.
var datanodeErrors = []*metasrv.Error{metasrv.ErrWrongNode, metasrv.ErrNotRegionLeader, metasrv.ErrNoLease}

// docs/errors.md has each error with the codes that a member sends, and with the reaction of the
// client library.
func TestErrorReference(t *testing.T) {
	const page = "../../../docs/errors.md"
	var ofMembers, ofLibraries []string
	for _, declared := range declaredErrors(t, "../../../error.go") {
		err := metasrv.ErrorOf(declared.reason, "", "")
		if slices.ContainsFunc(datanodeErrors, func(e *metasrv.Error) bool { return e.Is(err) }) {
			ofLibraries = append(ofLibraries, declared.libraryRow())
			continue
		}
		response := httptest.NewRecorder()
		WriteError(response, err)
		ofMembers = append(ofMembers, fmt.Sprintf("| %#q | %#q | %s | %d | %s | %s |",
			declared.reason, declared.name, rpccode.Code(errorOf(err).Code), response.Code, declared.meaning, clientReaction(t, err)))
	}
	for _, declared := range declaredErrors(t, "../../../client") {
		ofLibraries = append(ofLibraries, declared.libraryRow())
	}
	slices.Sort(ofMembers)
	slices.Sort(ofLibraries)
	want := strings.NewReplacer(
		"{members}", strings.Join(ofMembers, "\n"),
		"{libraries}", strings.Join(ofLibraries, "\n"),
	).Replace(readFile(t, "testdata/errors.md.in"))
	if *update {
		if err := os.WriteFile(page, []byte(want), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	if readFile(t, page) != want {
		t.Error("docs/errors.md is out of date: run make docs")
	}
}

type declaredError struct {
	pkg, name, reason, meaning string
}

func (e declaredError) libraryRow() string {
	name := "none"
	if token.IsExported(e.name) {
		name = "`" + e.pkg + "." + e.name + "`"
	}
	return fmt.Sprintf("| %#q | %s | %s |", e.reason, name, e.meaning)
}

// declaredErrors returns the errors that a Go file defines, or all Go files below a folder.
func declaredErrors(t *testing.T, root string) (found []declaredError) {
	err := filepath.WalkDir(root, func(path string, _ fs.DirEntry, err error) error {
		if strings.HasSuffix(path, ".go") && !strings.HasSuffix(path, "_test.go") {
			found = append(found, errorsInFile(t, path)...)
		}
		return err
	})
	if err != nil || len(found) == 0 {
		t.Fatalf("found %d errors in %s: %v", len(found), root, err)
	}
	return found
}

func errorsInFile(t *testing.T, path string) (found []declaredError) {
	text := readFile(t, path)
	file, err := parser.ParseFile(token.NewFileSet(), path, text, parser.ParseComments)
	if err != nil {
		t.Fatal(err)
	}
	pkg := file.Name.Name
	if public, _, isInternal := strings.Cut(filepath.ToSlash(path), "/internal/"); isInternal {
		pkg = filepath.Base(public) // it declares the error again, under the same name
	}
	for _, decl := range file.Decls {
		group, ok := decl.(*ast.GenDecl)
		if !ok || group.Tok != token.VAR {
			continue
		}
		for _, spec := range group.Specs {
			match := errorDefinition.FindStringSubmatch(text[spec.Pos()-file.FileStart : spec.End()-file.FileStart])
			if match == nil {
				continue
			}
			value := spec.(*ast.ValueSpec)
			name := value.Names[0].Name
			meaning := meaningOf(t, name, cmp.Or(value.Doc, group.Doc).Text())
			found = append(found, declaredError{pkg: pkg, name: name, reason: match[1], meaning: meaning})
		}
	}
	return found
}

// meaningOf turns the doc comment of an error into sentences without the error's name.
func meaningOf(t *testing.T, name, comment string) string {
	text, ok := strings.CutPrefix(strings.Join(strings.Fields(comment), " "), name)
	if !ok {
		t.Fatalf("%s needs a comment that begins with its name", name)
	}
	for _, prefix := range []string{": ", " means that "} {
		if rest, ok := strings.CutPrefix(text, prefix); ok {
			return strings.ToUpper(rest[:1]) + rest[1:]
		}
	}
	return "It" + text
}

// clientReaction refuses the first attempt of a write, and describes what a real client does next.
func clientReaction(t *testing.T, refusal *metasrv.Error) string {
	members := &refusingMembers{refusal: rpcerr.Status(refusal, &metasrvpb.Member{GrpcAddr: fakeLeader}).Err()}
	synctest.Test(t, func(t *testing.T) {
		c, err := client.New(client.Config{
			Endpoints:   []string{"127.0.0.1:1", "127.0.0.1:2"},
			CallTimeout: time.Minute,
			DialOptions: []grpc.DialOption{
				grpc.WithTransportCredentials(insecure.NewCredentials()),
				grpc.WithChainUnaryInterceptor(members.respond),
				grpc.WithContextDialer(func(context.Context, string) (net.Conn, error) { return nil, errors.ErrUnsupported }),
			},
		})
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		// A put needs a session only if it asks for the previous value.
		if _, err := c.Store().Put(t.Context(), &metasrvpb.PutRequest{PrevKv: true}); err != nil && !errors.Is(err, refusal) {
			t.Fatalf("%s has become %v", refusal.Reason, err)
		}
	})
	switch {
	case len(members.asked) == 1:
		return "returns the error"
	case members.sessions > 1:
		return "retries in a new session"
	case strings.HasSuffix(members.asked[1], fakeLeader):
		return "retries at the metasrv leader"
	case members.asked[1] != members.asked[0]:
		return "retries at another member"
	}
	return "waits and retries"
}

const fakeLeader = "127.0.0.1:3"

// refusingMembers responds to the calls of a client without a network. It refuses the first Put.
type refusingMembers struct {
	refusal  error
	sessions uint64
	asked    []string // the target of each Put
}

func (m *refusingMembers) respond(_ context.Context, _ string, _, reply any, conn *grpc.ClientConn, _ grpc.UnaryInvoker, _ ...grpc.CallOption) error {
	switch reply := reply.(type) {
	case *metasrvpb.OpenSessionResponse:
		m.sessions++
		reply.Session = m.sessions
	case *metasrvpb.PutResponse:
		m.asked = append(m.asked, conn.Target())
		if len(m.asked) == 1 {
			return m.refusal
		}
	}
	return nil
}

func readFile(t *testing.T, path string) string {
	t.Helper()
	content, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return string(content)
}
