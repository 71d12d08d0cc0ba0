// Package catalogcmd implements "metactl catalog" and "metactl schema", which list catalogs and
// schemas.
package catalogcmd

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/cmd/metactl/internal/ctl"
	"github.com/metasrv/metasrv/cmd/metactl/internal/output"
	"github.com/metasrv/metasrv/cmd/metactl/internal/parse"
	"github.com/metasrv/metasrv/cmd/metactl/internal/usage"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// New returns the command "metactl catalog".
func New(env *ctl.Env) *cobra.Command {
	list := &cobra.Command{
		Use: "list", Aliases: []string{"ls"}, Args: usage.NoArgs(),
		Short:   "List the catalogs",
		Example: "  metactl catalog list",
		RunE: func(cmd *cobra.Command, _ []string) error {
			return env.WithClient(cmd.Context(), func(ctx context.Context, c *client.Client) error { return listCatalogs(ctx, env, c) })
		},
	}
	get := &cobra.Command{
		Use: "get NAME", Args: usage.Args(cobra.ExactArgs(1), "the name of a catalog"),
		Short:   "Show one catalog",
		Example: "  metactl catalog get greptime",
		RunE: func(cmd *cobra.Command, args []string) error {
			req := &metasrvpb.GetCatalogRequest{Header: env.ReadHeader(), CatalogName: args[0]}
			return ctl.PrintRPC(cmd.Context(), env, metasrvpb.NewCatalogClient, metasrvpb.CatalogClient.GetCatalog, req, printCatalog)
		},
	}
	cmd := usage.Group("catalog", "Catalogs, which hold schemas", list, get)
	cmd.Aliases = []string{"catalogs"}
	return cmd
}

func listCatalogs(ctx context.Context, env *ctl.Env, c *client.Client) error {
	return ctl.PrintPagedList(ctx, env, output.PagedList[*metasrvpb.ListCatalogsResponse]{
		Fetch: func(ctx context.Context, token string) (*metasrvpb.ListCatalogsResponse, error) {
			return c.Catalog().ListCatalogs(ctx, &metasrvpb.ListCatalogsRequest{Header: env.ReadHeader(), Limit: ctl.PageLimit(token), PageToken: token})
		},
		Columns: func(*metasrvpb.ListCatalogsResponse) []string { return catalogColumns },
		Rows:    func(g *output.Grid, page *metasrvpb.ListCatalogsResponse) { addCatalogRows(g, page.Catalogs...) },
	})
}

func printCatalog(w *output.Printer, resp *metasrvpb.GetCatalogResponse) {
	g := output.NewGrid(w, catalogColumns...)
	addCatalogRows(g, resp.GetCatalog())
	g.Flush()
}

var catalogColumns = []string{"CATALOG", "CREATED"}

func addCatalogRows(g *output.Grid, catalogs ...*metasrvpb.CatalogInfo) {
	for _, c := range catalogs {
		g.Row(c.GetName(), output.Date(c.GetCreatedAtMs()))
	}
}

// NewSchema returns the command "metactl schema".
func NewSchema(env *ctl.Env) *cobra.Command {
	catalog := ""
	list := &cobra.Command{
		Use: "list", Aliases: []string{"ls"}, Args: usage.NoArgs(),
		Short:   "List the schemas",
		Example: "  metactl schema list",
		RunE: func(cmd *cobra.Command, _ []string) error {
			return env.WithClient(cmd.Context(), func(ctx context.Context, c *client.Client) error {
				return listSchemas(ctx, env, c, catalog)
			})
		},
	}
	list.Flags().StringVar(&catalog, "catalog", "", "`NAME` only schemas of this catalog")
	get := &cobra.Command{
		Use: "get NAME", Args: usage.Args(cobra.ExactArgs(1), "the name of a schema"),
		Short:   "Show one schema; NAME is catalog.schema or schema",
		Example: "  metactl schema get public",
		RunE: func(cmd *cobra.Command, args []string) error {
			catalog, schema, err := parse.SchemaName(args[0])
			if err != nil {
				return err
			}
			req := &metasrvpb.GetSchemaRequest{
				Header: env.ReadHeader(), CatalogName: catalog, SchemaName: schema,
			}
			return ctl.PrintRPC(cmd.Context(), env, metasrvpb.NewCatalogClient, metasrvpb.CatalogClient.GetSchema, req, printSchema)
		},
	}
	cmd := usage.Group("schema", "Schemas, which hold tables", list, get)
	cmd.Aliases = []string{"schemas"}
	return cmd
}

func listSchemas(ctx context.Context, env *ctl.Env, c *client.Client, catalog string) error {
	return ctl.PrintPagedList(ctx, env, output.PagedList[*metasrvpb.ListSchemasResponse]{
		Fetch: func(ctx context.Context, token string) (*metasrvpb.ListSchemasResponse, error) {
			return c.Catalog().ListSchemas(ctx, &metasrvpb.ListSchemasRequest{
				Header: env.ReadHeader(), CatalogName: catalog, Limit: ctl.PageLimit(token), PageToken: token,
			})
		},
		Columns: func(*metasrvpb.ListSchemasResponse) []string { return schemaColumns },
		Rows:    func(g *output.Grid, page *metasrvpb.ListSchemasResponse) { addSchemaRows(g, page.Schemas...) },
	})
}

func printSchema(w *output.Printer, resp *metasrvpb.GetSchemaResponse) {
	g := output.NewGrid(w, schemaColumns...)
	addSchemaRows(g, resp.GetSchema())
	g.Flush()
}

var schemaColumns = []string{"CATALOG", "SCHEMA", "CREATED"}

func addSchemaRows(g *output.Grid, schemas ...*metasrvpb.SchemaInfo) {
	for _, s := range schemas {
		g.Row(s.GetCatalogName(), s.GetSchemaName(), output.Date(s.GetCreatedAtMs()))
	}
}
