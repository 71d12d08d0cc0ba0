package ctl_test

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"os"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/encoding/protojson"

	"github.com/metasrv/metasrv/cmd/metactl/internal/ctl"
	"github.com/metasrv/metasrv/cmd/metactl/internal/ctltest"
	"github.com/metasrv/metasrv/cmd/metactl/internal/failure"
	"github.com/metasrv/metasrv/cmd/metactl/internal/output"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

var errLost = errors.New("the connection is lost")

// procedurePages returns a list of procedures in pages of two. Page i has an age of 100+i ms. The
// page with the number failing returns an error.
func procedurePages(total, failing int) output.PagedList[*metasrvpb.ListProceduresResponse] {
	return output.PagedList[*metasrvpb.ListProceduresResponse]{
		Fetch: func(_ context.Context, token string) (*metasrvpb.ListProceduresResponse, error) {
			page, _ := strconv.Atoi(token)
			if page == failing {
				return nil, errLost
			}
			resp := &metasrvpb.ListProceduresResponse{Header: &metasrvpb.ResponseHeader{Member: "m1", AgeMs: new(uint64(100 + page))}}
			for i := 2 * page; i < min(2*page+2, total); i++ {
				resp.Procedures = append(resp.Procedures, &metasrvpb.Procedure{ProcedureId: uint64(i + 1), Reason: "<b>" + strings.Repeat("x", i)})
			}
			if 2*page+2 < total {
				resp.NextPageToken = strconv.Itoa(page + 1)
			}
			return resp, nil
		},
		Columns: func(*metasrvpb.ListProceduresResponse) []string { return []string{"ID", "REASON", "STATE"} },
		Rows: func(g *output.Grid, page *metasrvpb.ListProceduresResponse) {
			for _, p := range page.Procedures {
				g.Row(output.Number(p.ProcedureId), p.Reason, "")
			}
		},
	}
}

// A list in pages produces the same JSON document as a list in one response.
func TestListInPagesIsTheSameDocument(t *testing.T) {
	for _, total := range []int{0, 1, 2, 5} {
		whole := &metasrvpb.ListProceduresResponse{}
		l := procedurePages(total, -1)
		for page := range max(1, (total+1)/2) {
			resp, _ := l.Fetch(t.Context(), strconv.Itoa(page))
			whole.Procedures = append(whole.Procedures, resp.Procedures...)
			if page == 0 {
				whole.Header = resp.Header
			}
		}
		var want, got bytes.Buffer
		encoded, err := output.ToJSON(whole)
		if err != nil {
			t.Fatal(err)
		}
		if err := output.WriteJSON(output.NewPrinter(&want), encoded); err != nil {
			t.Fatal(err)
		}
		env := ctltest.NewEnv(ctl.Streams{Out: &got, Err: &got})
		env.Format = output.FormatJSON
		if err := ctl.PrintPagedList(t.Context(), env, l); err != nil {
			t.Fatal(err)
		}
		if diff := cmp.Diff(want.String(), got.String()); diff != "" {
			t.Errorf("%d entries: %s", total, diff)
		}
	}
}

// If a page fails, only the first part of the list is known. A person gets an error, and a program
// gets a document without an end.
func TestListThatFailsIsMarkedIncomplete(t *testing.T) {
	for _, format := range []string{output.FormatTable, output.FormatJSON} {
		var out bytes.Buffer
		env := ctltest.NewEnv(ctl.Streams{Out: &out, Err: &out})
		env.Format, env.Endpoints = format, []string{ctltest.Serve(t, func(*grpc.Server) {})}
		err := ctl.PrintPagedList(t.Context(), env, procedurePages(5, 1))
		if !errors.Is(err, errLost) || !strings.HasPrefix(string(failure.Explain(t.Context(), env, err)), "the list is not complete") {
			t.Errorf("as %s it ends with %v", format, err)
		}
		if !strings.Contains(out.String(), "xx") == strings.Contains(out.String(), "xxx") || format == output.FormatJSON && json.Valid(out.Bytes()) {
			t.Errorf("as %s it writes\n%s", format, out.String())
		}
		ended, end := context.WithCancel(t.Context())
		end()
		if got := failure.Explain(ended, env, &output.IncompleteListError{Err: context.Canceled}); got != "interrupted: the list is not complete" {
			t.Errorf("who interrupts a list is told %q", got)
		}
		if err := ctl.PrintPagedList(t.Context(), env, procedurePages(5, 0)); !errors.Is(err, errLost) || errors.As(err, new(*output.IncompleteListError)) {
			t.Errorf("as %s a list without a first page ends with %v", format, err)
		}
	}
}

// pageRecorder passes each write to a function.
type pageRecorder func(text string)

func (r pageRecorder) Write(b []byte) (int, error) {
	r(string(b))
	return len(b), nil
}

// Each page is written while the next one is fetched. Later pages keep the column widths if they
// can.
func TestListIsWrittenAsItArrives(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		var written []string
		out := pageRecorder(func(text string) {
			written = append(written, time.Since(began).String(), text)
			time.Sleep(time.Second)
		})
		env := ctltest.NewEnv(ctl.Streams{Out: out, Err: out})
		env.Format = output.FormatTable
		l := procedurePages(5, -1)
		fetch := l.Fetch
		l.Fetch = func(ctx context.Context, token string) (*metasrvpb.ListProceduresResponse, error) {
			if _, bounded := ctx.Deadline(); !bounded {
				t.Error("a page may take forever")
			}
			time.Sleep(time.Second)
			return fetch(ctx, token)
		}
		if err := ctl.PrintPagedList(t.Context(), env, l); err != nil {
			t.Fatal(err)
		}
		want := []string{"1s", "ID  REASON  STATE\n1   <b>     -\n2   <b>x    -\n", "2s", "3   <b>xx   -\n4   <b>xxx  -\n", "3s", "5   <b>xxxx  -\n"}
		if diff := cmp.Diff(want, written); diff != "" {
			t.Error(diff)
		}
	})
}

// The age of a stale list is the greatest age of its pages.
func TestStaleListTellsItsAge(t *testing.T) {
	var out, errOut bytes.Buffer
	env := ctltest.NewEnv(ctl.Streams{Out: &out, Err: &errOut})
	env.Format, env.Stale = output.FormatTable, true
	if err := ctl.PrintPagedList(t.Context(), env, procedurePages(5, -1)); err != nil || !strings.Contains(errOut.String(), "102ms") {
		t.Errorf("%v, it says %q", err, errOut.String())
	}
	env.Format = output.FormatJSON
	out.Reset()
	if err := ctl.PrintPagedList(t.Context(), env, procedurePages(5, -1)); err != nil {
		t.Fatal(err)
	}
	resp := &metasrvpb.ListProceduresResponse{}
	if err := protojson.Unmarshal(out.Bytes(), resp); err != nil || resp.GetHeader().GetAgeMs() != 102 || len(resp.Procedures) != 5 {
		t.Errorf("%v:\n%s", err, out.String())
	}
}

// If the reader has gone away, only one page has been requested in advance.
func TestClosedPipeEndsThePaging(t *testing.T) {
	from, to, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer to.Close()
	from.Close()
	pages, env := 0, ctltest.NewEnv(ctl.Streams{Out: to, Err: to})
	l := procedurePages(5, -1)
	fetch := l.Fetch
	l.Fetch = func(ctx context.Context, token string) (*metasrvpb.ListProceduresResponse, error) {
		pages++
		return fetch(ctx, token)
	}
	if err := ctl.PrintPagedList(t.Context(), env, l); !errors.Is(err, syscall.EPIPE) || pages != 2 {
		t.Errorf("%d pages were asked for: %v", pages, err)
	}
}
