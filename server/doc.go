// Package server configures, wires, starts and stops a metasrv member. It also provides offline
// operations, such as Restore.
//
// The components are the packages under server/internal. DESIGN.md shows the path of a request
// through them.
package server
