// Package tables implements the Catalog, Router and TableBackups gRPC services: catalogs, schemas,
// tables and routes.
package tables
