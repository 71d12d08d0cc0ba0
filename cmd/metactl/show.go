package main

import (
	"context"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv/cmd/metactl/internal/output"
)

// renderer returns an output.Renderer configured by --output and --stale.
func (a *app) renderer() output.Renderer {
	return output.Renderer{Out: a.out, Err: a.err, Format: a.format, Stale: a.stale}
}

// printResponse prints a response in the format that --output selects.
func (a *app) printResponse(m proto.Message, text func(w *output.Printer)) error {
	return a.renderer().Show(m, text)
}

// printPagedList prints a list page by page. --timeout limits each page, not the whole list.
func printPagedList[P output.Page](ctx context.Context, a *app, l output.PagedList[P]) error {
	fetch := l.Fetch
	l.Fetch = func(ctx context.Context, token string) (P, error) {
		return withTimeout(ctx, a.timeout, func(ctx context.Context) (P, error) { return fetch(ctx, token) })
	}
	return l.Show(ctx, a.renderer())
}

// pageLimit returns the page size for the given page token. The first page is small, so that output
// starts quickly. Later pages are larger, to amortize the leader's scan of all nodes for each page.
func pageLimit(token string) uint32 {
	if token == "" {
		return 1000
	}
	return 5000
}

func millisToDuration(ms uint64) time.Duration { return time.Duration(ms) * time.Millisecond }
