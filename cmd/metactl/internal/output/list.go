package output

import (
	"context"
	"slices"
	"sync"

	"google.golang.org/protobuf/proto"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// Page is one response of a paginated list RPC.
type Page interface {
	proto.Message
	GetHeader() *metasrvpb.ResponseHeader
	GetNextPageToken() string
}

// PagedList defines how to fetch a paginated list, and how to print it as a table.
type PagedList[P Page] struct {
	// Fetch returns the page for a token. The token of the first page is "". Fetch runs
	// concurrently with the other functions, but not with itself.
	Fetch func(ctx context.Context, token string) (P, error)
	// Columns returns the column headers for page.
	Columns func(page P) []string
	// Rows adds the entries of page to g.
	Rows func(g *Grid, page P)
	// Empty, if set, is shown if there are no entries.
	Empty string
	// Header, if not nil, prints text above the table. Setting it also suppresses an empty table.
	Header func(w *Printer, first P)
	// Footer, if not nil, prints text below the table.
	Footer func(w *Printer, last P)
}

// pageWriter writes the pages of a list in one output format.
type pageWriter[P Page] interface {
	write(page P) error
	// end finishes the output after the last page. header is the merged response header of all
	// pages.
	end(last P, header *metasrvpb.ResponseHeader) error
}

// Show writes each page of the list as soon as it arrives. So the first lines appear early, and
// memory use doesn't depend on the length of the list.
func (l PagedList[P]) Show(ctx context.Context, r Renderer) error {
	var to pageWriter[P] = &tablePageWriter[P]{PagedList: l, r: r}
	if r.Format == FormatJSON {
		to = &jsonPageWriter[P]{out: r.Out, headerLast: r.Stale}
	}
	var header *metasrvpb.ResponseHeader
	page, err := l.Fetch(ctx, "")
	if err != nil {
		return err
	}
	for page.GetNextPageToken() != "" {
		header = mergeHeaders(header, page.GetHeader())
		if page, err = l.writeAndFetchNext(ctx, to, page); err != nil {
			return err
		}
	}
	if err := to.write(page); err != nil {
		return err
	}
	return to.end(page, mergeHeaders(header, page.GetHeader()))
}

// writeAndFetchNext writes page while it fetches the next page.
func (l PagedList[P]) writeAndFetchNext(ctx context.Context, to pageWriter[P], page P) (next P, err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var fetching sync.WaitGroup
	var fetchErr error
	fetching.Go(func() { next, fetchErr = l.Fetch(ctx, page.GetNextPageToken()) })
	if err = to.write(page); err != nil {
		cancel()
	}
	fetching.Wait()
	if err == nil && fetchErr != nil {
		err = &IncompleteListError{fetchErr}
	}
	return next, err
}

// IncompleteListError means that only the first part of a list was shown.
type IncompleteListError struct{ Err error }

func (e *IncompleteListError) Error() string { return "the list is not complete: " + e.Err.Error() }

func (e *IncompleteListError) Unwrap() error { return e.Err }

// mergeHeaders merges the response headers of two pages. It returns a copy of the later header with
// the larger AgeMs (staleness). AgeMs is unset if either header lacks it.
func mergeHeaders(before, last *metasrvpb.ResponseHeader) *metasrvpb.ResponseHeader {
	if before == nil || last == nil {
		return last
	}
	last = proto.CloneOf(last)
	if before.AgeMs == nil || last.AgeMs == nil {
		last.AgeMs = nil
	} else {
		last.AgeMs = new(max(before.GetAgeMs(), last.GetAgeMs()))
	}
	return last
}

// tablePageWriter writes pages as a text table. It starts a new table whenever the columns change.
type tablePageWriter[P Page] struct {
	PagedList[P]
	r       Renderer
	grid    *Grid
	columns []string
	shown   bool
}

func (t *tablePageWriter[P]) write(page P) error {
	if t.grid == nil && t.Header != nil {
		t.Header(t.r.Out, page)
	}
	columns := t.Columns(page)
	begins := !slices.Equal(columns, t.columns)
	if begins {
		t.grid, t.columns = NewGrid(t.r.Out, columns...), columns
	}
	header := len(t.grid.rows)
	if t.Rows(t.grid, page); len(t.grid.rows) > header {
		if t.shown && begins || !t.shown && t.Header != nil {
			t.r.Out.Printf("\n")
		}
		t.grid.Flush()
		t.shown = true
	}
	return t.r.Out.err
}

func (t *tablePageWriter[P]) end(last P, header *metasrvpb.ResponseHeader) error {
	switch {
	case t.shown, t.Header != nil:
	case t.Empty != "":
		t.r.Out.Printf("%s\n", t.Empty)
	default:
		t.grid.Flush()
	}
	if t.Footer != nil {
		t.Footer(t.r.Out, last)
	}
	if t.r.Stale {
		t.r.Err.Printf("%s\n", DescribeStaleness(header))
	}
	return t.r.Out.err
}
