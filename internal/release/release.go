// Package release identifies the release and the build of the programs.
package release

// Number is the release of this source code. Between releases, it is the next number with "-dev".
// The Makefile and tools/release read this line.
const Number = "0.5.0-dev"
