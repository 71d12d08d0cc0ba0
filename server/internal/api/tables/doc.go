// Package tables has the gRPC services Catalog and Router: catalogs, schemas, tables and their
// routes.
package tables
