// Package server runs a member: it has the configuration, connects the parts, and starts and stops
// them. It also has the operations on a stopped member, such as Restore.
//
// The parts are the packages below server/internal. DESIGN.md shows how a request passes them.
package server
