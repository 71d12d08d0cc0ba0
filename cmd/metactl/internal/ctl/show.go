package ctl

import (
	"context"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/cmd/metactl/internal/output"
)

// renderer returns an output.Renderer configured by --output and --stale.
func (e *Env) renderer() output.Renderer {
	return output.Renderer{Out: e.Out, Err: e.Err, Format: e.Format, Stale: e.Stale}
}

// PrintResponse prints a response in the format that --output selects.
func (e *Env) PrintResponse(m proto.Message, text func(w *output.Printer)) error {
	return e.renderer().Show(m, text)
}

// PrintRPC calls a method of a service within env.Timeout, and prints the response like
// PrintResponse. For example, service is metasrvpb.NewStoreClient, and method is
// metasrvpb.StoreClient.Txn.
func PrintRPC[Service any, Request, Response proto.Message](
	ctx context.Context, env *Env,
	service func(grpc.ClientConnInterface) Service,
	method func(Service, context.Context, Request, ...grpc.CallOption) (Response, error),
	req Request, text func(*output.Printer, Response),
) error {
	return env.WithClientTimeout(ctx, func(ctx context.Context, c *client.Client) error {
		resp, err := method(service(c), ctx, req)
		if err != nil {
			return err
		}
		return env.PrintResponse(resp, func(w *output.Printer) { text(w, resp) })
	})
}

// PrintPagedList prints a list page by page. --timeout limits each page, not the whole list.
func PrintPagedList[P output.Page](ctx context.Context, env *Env, l output.PagedList[P]) error {
	fetch := l.Fetch
	l.Fetch = func(ctx context.Context, token string) (P, error) {
		return WithTimeout(ctx, env.Timeout, func(ctx context.Context) (P, error) { return fetch(ctx, token) })
	}
	return l.Show(ctx, env.renderer())
}

// PageLimit returns the page size for the given page token. The first page is small, so that output
// starts quickly. Later pages are larger, to amortize the leader's scan of all nodes for each page.
func PageLimit(token string) uint32 {
	if token == "" {
		return 1000
	}
	return 5000
}
