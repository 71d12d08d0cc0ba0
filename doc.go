// Package metasrv defines what all parts of the metadata server share: ids, names, and the errors
// that callers can handle. It depends only on the standard library.
//
// docs/packages.md lists the other packages.
package metasrv
