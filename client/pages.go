package client

import (
	"cmp"
	"context"

	"google.golang.org/protobuf/proto"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// defaultPageSize is the number of entries per call if the request has no limit.
const defaultPageSize = 1000

// ListTables returns all tables that match req, ordered by id. It fetches them in pages of
// req.Limit tables, or 1000 if req.Limit is 0. The response carries the last page's header, with
// age_ms set to the maximum over all pages.
func (c *Client) ListTables(ctx context.Context, req *metasrvpb.ListTablesRequest) (*metasrvpb.ListTablesResponse, error) {
	page, all := proto.CloneOf(req), &metasrvpb.ListTablesResponse{}
	page.Limit = cmp.Or(page.Limit, defaultPageSize)
	var err error
	all.Header, err = fetchAllPages(&page.PageToken, func() (listPage, error) {
		resp, err := c.Catalog().ListTables(ctx, page)
		all.Tables = append(all.Tables, resp.GetTables()...)
		return resp, err
	})
	if err != nil {
		return nil, err
	}
	return all, nil
}

// ListRegions returns all regions that match req. It paginates like ListTables.
func (c *Client) ListRegions(ctx context.Context, req *metasrvpb.ListRegionsRequest) (*metasrvpb.ListRegionsResponse, error) {
	page, all := proto.CloneOf(req), &metasrvpb.ListRegionsResponse{}
	page.Limit = cmp.Or(page.Limit, defaultPageSize)
	var err error
	all.Header, err = fetchAllPages(&page.PageToken, func() (listPage, error) {
		resp, err := c.Cluster().ListRegions(ctx, page)
		all.Regions = append(all.Regions, resp.GetRegions()...)
		return resp, err
	})
	if err != nil {
		return nil, err
	}
	return all, nil
}

// ListNodes returns all nodes that match req. It paginates like ListTables.
func (c *Client) ListNodes(ctx context.Context, req *metasrvpb.ListNodesRequest) (*metasrvpb.ListNodesResponse, error) {
	page, all := proto.CloneOf(req), &metasrvpb.ListNodesResponse{}
	page.Limit = cmp.Or(page.Limit, defaultPageSize)
	var err error
	all.Header, err = fetchAllPages(&page.PageToken, func() (listPage, error) {
		resp, err := c.Cluster().ListNodes(ctx, page)
		all.Nodes = append(all.Nodes, resp.GetNodes()...)
		return resp, err
	})
	if err != nil {
		return nil, err
	}
	return all, nil
}

// listPage is a response with one page of a list.
type listPage interface {
	GetHeader() *metasrvpb.ResponseHeader
	GetNextPageToken() string
}

// fetchAllPages calls get once per page, and stores the next page token in *token after each call.
// It returns the merged header of all pages.
func fetchAllPages(token *string, get func() (listPage, error)) (header *metasrvpb.ResponseHeader, err error) {
	for {
		page, err := get()
		if err != nil {
			return nil, err
		}
		header = mergePageHeaders(header, page.GetHeader())
		if *token = page.GetNextPageToken(); *token == "" {
			return header, nil
		}
	}
}

// mergePageHeaders returns the header of the later page, with AgeMs set to the maximum of both
// headers. AgeMs is nil (unknown) if it is nil in either.
func mergePageHeaders(before, last *metasrvpb.ResponseHeader) *metasrvpb.ResponseHeader {
	switch {
	case before == nil || last == nil:
	case before.AgeMs == nil:
		last.AgeMs = nil
	case last.AgeMs != nil:
		last.AgeMs = proto.Uint64(max(before.GetAgeMs(), last.GetAgeMs()))
	}
	return last
}
