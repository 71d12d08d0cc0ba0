package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"os"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv/client"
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
			resp := &metasrvpb.ListProceduresResponse{Header: &metasrvpb.ResponseHeader{Member: "m1", AgeMs: proto.Uint64(uint64(100 + page))}}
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
		a := newTestApp(stdStreams{out: &got, err: &got})
		a.format = output.FormatJSON
		if err := printPagedList(t.Context(), a, l); err != nil {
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
		a := newTestApp(stdStreams{out: &out, err: &out})
		a.format, a.endpoints = format, []string{"127.0.0.1:1"}
		err := printPagedList(t.Context(), a, procedurePages(5, 1))
		if !errors.Is(err, errLost) || !strings.HasPrefix(string(a.explainError(t.Context(), err)), "the list is not complete") {
			t.Errorf("as %s it ends with %v", format, err)
		}
		if !strings.Contains(out.String(), "xx") == strings.Contains(out.String(), "xxx") || format == output.FormatJSON && json.Valid(out.Bytes()) {
			t.Errorf("as %s it writes\n%s", format, out.String())
		}
		ended, end := context.WithCancel(t.Context())
		end()
		if got := a.explainError(ended, &output.IncompleteListError{Err: context.Canceled}); got != "interrupted: the list is not complete" {
			t.Errorf("who interrupts a list is told %q", got)
		}
		if err := printPagedList(t.Context(), a, procedurePages(5, 0)); !errors.Is(err, errLost) || errors.As(err, new(*output.IncompleteListError)) {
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
		a := newTestApp(stdStreams{out: out, err: out})
		a.format = output.FormatTable
		l := procedurePages(5, -1)
		fetch := l.Fetch
		l.Fetch = func(ctx context.Context, token string) (*metasrvpb.ListProceduresResponse, error) {
			if _, bounded := ctx.Deadline(); !bounded {
				t.Error("a page may take forever")
			}
			time.Sleep(time.Second)
			return fetch(ctx, token)
		}
		if err := printPagedList(t.Context(), a, l); err != nil {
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
	a := newTestApp(stdStreams{out: &out, err: &errOut})
	a.format, a.stale = output.FormatTable, true
	if err := printPagedList(t.Context(), a, procedurePages(5, -1)); err != nil || !strings.Contains(errOut.String(), "102ms") {
		t.Errorf("%v, it says %q", err, errOut.String())
	}
	a.format = output.FormatJSON
	out.Reset()
	if err := printPagedList(t.Context(), a, procedurePages(5, -1)); err != nil {
		t.Fatal(err)
	}
	resp := &metasrvpb.ListProceduresResponse{}
	if err := protojson.Unmarshal(out.Bytes(), resp); err != nil || resp.GetHeader().GetAgeMs() != 102 || len(resp.Procedures) != 5 {
		t.Errorf("%v:\n%s", err, out.String())
	}
}

// If a reader such as head closes its input, the list ends without an error, and only one page
// has been requested in advance. A full disk is an error.
func TestReaderThatGoesAwayEndsAList(t *testing.T) {
	c := startCluster(t, "healthy")
	defer c.stop()
	full, err := os.OpenFile("/dev/full", os.O_WRONLY, 0)
	if err != nil {
		t.Skip("there is no /dev/full")
	}
	defer full.Close()
	from, to, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer to.Close()
	from.Close()
	for out, want := range map[*os.File]int{to: 0, full: exitFailed} {
		for _, args := range []string{"table list", "table list -o json", "node get 1", "member list"} {
			var errOut bytes.Buffer
			a := newTestApp(stdStreams{in: strings.NewReader(""), out: out, err: &errOut})
			code := a.run(t.Context(), append(strings.Fields(args), "--endpoints", c.members[0].addr), func(string) string { return "" })
			if code != want || (errOut.Len() > 0) != (want != 0) {
				t.Errorf("%s ends with %d, want %d, and says %q", args, code, want, errOut.String())
			}
		}
	}
	pages, a := 0, newTestApp(stdStreams{out: to, err: to})
	l := procedurePages(5, -1)
	fetch := l.Fetch
	l.Fetch = func(ctx context.Context, token string) (*metasrvpb.ListProceduresResponse, error) {
		pages++
		return fetch(ctx, token)
	}
	if err := printPagedList(t.Context(), a, l); !errors.Is(err, syscall.EPIPE) || pages != 2 {
		t.Errorf("%d pages were asked for: %v", pages, err)
	}
}

// pageOfTables returns a page like a member that doesn't know ListTablesRequest.by_name. The tables
// are not in the order of their names.
func pageOfTables(all *metasrvpb.ListTablesResponse, r *metasrvpb.ListTablesRequest) *metasrvpb.ListTablesResponse {
	slices.Reverse(all.Tables)
	begin, _ := strconv.Atoi(r.PageToken)
	if end := begin + int(r.Limit); r.Limit > 0 && end < len(all.Tables) {
		all.NextPageToken, all.Tables = strconv.Itoa(end), all.Tables[:end]
	}
	all.Tables = all.Tables[begin:]
	return all
}

// Tables are sorted by name even if the member can't sort them.
func TestTablesOfAnEarlierMemberAreSorted(t *testing.T) {
	cluster := startCluster(t, "healthy")
	defer cluster.stop()
	a := newTestApp(stdStreams{})
	a.endpoints = []string{cluster.members[0].addr}
	for _, limit := range []uint32{1, 2, 3} {
		err := a.withClientTimeout(t.Context(), func(ctx context.Context, c *client.Client) error {
			page, err := listTablesSortedByName(ctx, c, &metasrvpb.ListTablesRequest{AllStates: true, ByName: true, Limit: limit})
			var names []string
			for _, table := range page.GetTables() {
				names = append(names, table.TableName.TableName)
			}
			if !slices.Equal(names, []string{"cpu", "disk", "events"}) || page.GetNextPageToken() != "" {
				t.Errorf("with a limit of %d: %v, token %q", limit, names, page.GetNextPageToken())
			}
			return err
		})
		if err != nil {
			t.Error(err)
		}
	}
}
