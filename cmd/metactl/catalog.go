package main

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/cmd/metactl/internal/output"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

func (a *app) catalogCommand() *cobra.Command {
	list := &cobra.Command{
		Use: "list", Aliases: []string{"ls"}, Args: noArgs(),
		Short:   "List the catalogs",
		Example: "  metactl catalog list",
		RunE: func(cmd *cobra.Command, _ []string) error {
			return a.withClient(cmd.Context(), a.listCatalogs)
		},
	}
	get := &cobra.Command{
		Use: "get NAME", Args: expectArgs(cobra.ExactArgs(1), "the name of a catalog"),
		Short:   "Show one catalog",
		Example: "  metactl catalog get greptime",
		RunE: func(cmd *cobra.Command, args []string) error {
			return a.withClientTimeout(cmd.Context(), func(ctx context.Context, c *client.Client) error {
				return a.getCatalog(ctx, c, args[0])
			})
		},
	}
	cmd := commandGroup("catalog", "Catalogs, which hold schemas", list, get)
	cmd.Aliases = []string{"catalogs"}
	return cmd
}

func (a *app) listCatalogs(ctx context.Context, c *client.Client) error {
	return printPagedList(ctx, a, output.PagedList[*metasrvpb.ListCatalogsResponse]{
		Fetch: func(ctx context.Context, token string) (*metasrvpb.ListCatalogsResponse, error) {
			return c.Catalog().ListCatalogs(ctx, &metasrvpb.ListCatalogsRequest{Header: a.readHeader(), Limit: pageLimit(token), PageToken: token})
		},
		Columns: func(*metasrvpb.ListCatalogsResponse) []string { return catalogColumns },
		Rows:    func(g *output.Grid, page *metasrvpb.ListCatalogsResponse) { addCatalogRows(g, page.Catalogs...) },
	})
}

func (a *app) getCatalog(ctx context.Context, c *client.Client, name string) error {
	resp, err := c.Catalog().GetCatalog(ctx, &metasrvpb.GetCatalogRequest{Header: a.readHeader(), CatalogName: name})
	if err != nil {
		return err
	}
	return a.printResponse(resp, func(w *output.Printer) {
		g := output.NewGrid(w, catalogColumns...)
		addCatalogRows(g, resp.GetCatalog())
		g.Flush()
	})
}

var catalogColumns = []string{"CATALOG", "CREATED"}

func addCatalogRows(g *output.Grid, catalogs ...*metasrvpb.CatalogInfo) {
	for _, c := range catalogs {
		g.Row(c.GetName(), output.Date(c.GetCreatedAtMs()))
	}
}

func (a *app) schemaCommand() *cobra.Command {
	catalog := ""
	list := &cobra.Command{
		Use: "list", Aliases: []string{"ls"}, Args: noArgs(),
		Short:   "List the schemas",
		Example: "  metactl schema list",
		RunE: func(cmd *cobra.Command, _ []string) error {
			return a.withClient(cmd.Context(), func(ctx context.Context, c *client.Client) error {
				return a.listSchemas(ctx, c, catalog)
			})
		},
	}
	list.Flags().StringVar(&catalog, "catalog", "", "`NAME` only schemas of this catalog")
	get := &cobra.Command{
		Use: "get NAME", Args: expectArgs(cobra.ExactArgs(1), "the name of a schema"),
		Short:   "Show one schema; NAME is catalog.schema or schema",
		Example: "  metactl schema get public",
		RunE: func(cmd *cobra.Command, args []string) error {
			catalog, schema, err := parseSchemaName(args[0])
			if err != nil {
				return err
			}
			return a.withClientTimeout(cmd.Context(), func(ctx context.Context, c *client.Client) error {
				return a.getSchema(ctx, c, catalog, schema)
			})
		},
	}
	cmd := commandGroup("schema", "Schemas, which hold tables", list, get)
	cmd.Aliases = []string{"schemas"}
	return cmd
}

func (a *app) listSchemas(ctx context.Context, c *client.Client, catalog string) error {
	return printPagedList(ctx, a, output.PagedList[*metasrvpb.ListSchemasResponse]{
		Fetch: func(ctx context.Context, token string) (*metasrvpb.ListSchemasResponse, error) {
			return c.Catalog().ListSchemas(ctx, &metasrvpb.ListSchemasRequest{
				Header: a.readHeader(), CatalogName: catalog, Limit: pageLimit(token), PageToken: token,
			})
		},
		Columns: func(*metasrvpb.ListSchemasResponse) []string { return schemaColumns },
		Rows:    func(g *output.Grid, page *metasrvpb.ListSchemasResponse) { addSchemaRows(g, page.Schemas...) },
	})
}

func (a *app) getSchema(ctx context.Context, c *client.Client, catalog, schema string) error {
	resp, err := c.Catalog().GetSchema(ctx, &metasrvpb.GetSchemaRequest{
		Header: a.readHeader(), CatalogName: catalog, SchemaName: schema,
	})
	if err != nil {
		return err
	}
	return a.printResponse(resp, func(w *output.Printer) {
		g := output.NewGrid(w, schemaColumns...)
		addSchemaRows(g, resp.GetSchema())
		g.Flush()
	})
}

var schemaColumns = []string{"CATALOG", "SCHEMA", "CREATED"}

func addSchemaRows(g *output.Grid, schemas ...*metasrvpb.SchemaInfo) {
	for _, s := range schemas {
		g.Row(s.GetCatalogName(), s.GetSchemaName(), output.Date(s.GetCreatedAtMs()))
	}
}
