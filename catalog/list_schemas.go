package catalog

import (
	"iter"

	"google.golang.org/protobuf/proto"

	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// CatalogsAfter yields the catalogs that sort after name, in name order. Iteration stops after the
// first error.
func CatalogsAfter(v state.View, name string) iter.Seq2[*storagepb.CatalogRecord, error] {
	return recordsAfter[storagepb.CatalogRecord](v, catalogPrefix, name)
}

// ListCatalogs returns all catalogs, sorted by name.
func ListCatalogs(v state.View) ([]*storagepb.CatalogRecord, error) {
	return collectRecords(CatalogsAfter(v, ""))
}

// SchemasAfter yields the schemas after the given catalog and schema, sorted by catalog and then by
// name. A non-empty onlyCatalog restricts the result to that catalog, and causes ErrCatalogNotFound
// if it does not exist. Iteration stops after the first error.
func SchemasAfter(v state.View, onlyCatalog, catalog, schema string) iter.Seq2[*storagepb.SchemaRecord, error] {
	return func(yield func(*storagepb.SchemaRecord, error) bool) {
		// Scan one catalog at a time. A single scan of all schema keys would return the catalogs
		// out of order, because some characters sort before the separator '/'.
		in := func(name string) bool {
			afterSchema := ""
			if name == catalog {
				afterSchema = schema
			}
			for record, err := range recordsAfter[storagepb.SchemaRecord](v, schemaKey(name, ""), afterSchema) {
				if !yield(record, err) || err != nil {
					return false
				}
			}
			return true
		}
		if onlyCatalog != "" {
			if _, err := GetCatalog(v, onlyCatalog); err != nil {
				yield(nil, err)
			} else {
				in(onlyCatalog)
			}
			return
		}
		if catalog != "" && !in(catalog) {
			return
		}
		for record, err := range CatalogsAfter(v, catalog) {
			if err != nil {
				yield(nil, err)
				return
			}
			if !in(record.Name) {
				return
			}
		}
	}
}

// ListSchemas returns all schemas of the given catalog, or of all catalogs if catalog is empty.
func ListSchemas(v state.View, catalog string) ([]*storagepb.SchemaRecord, error) {
	return collectRecords(SchemasAfter(v, catalog, "", ""))
}

// recordsAfter yields the records under prefix that sort after name, in name order.
func recordsAfter[R any, M interface {
	*R
	proto.Message
}](v state.View, prefix, name string) iter.Seq2[M, error] {
	return func(yield func(M, error) bool) {
		from := prefix
		if name != "" {
			from += name + "\x00"
		}
		for key, value := range v.Ascend(from, prefixEnd(prefix)) {
			record := M(new(R))
			err := decodeRecord(key, value, record)
			if !yield(record, err) || err != nil {
				return
			}
		}
	}
}

func collectRecords[R any](records iter.Seq2[R, error]) ([]R, error) {
	var list []R
	for r, err := range records {
		if err != nil {
			return nil, err
		}
		list = append(list, r)
	}
	return list, nil
}
