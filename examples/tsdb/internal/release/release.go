// Package release holds the release number of the example database.
package release

// Number is the release of this source code. It equals the release number of metasrv.
const Number = "0.5.0-dev"
