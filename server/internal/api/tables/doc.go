// Package tables implements the Catalog and Router gRPC services: catalogs, schemas, tables and
// routes.
package tables
