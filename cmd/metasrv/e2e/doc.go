// Package e2e tests metasrv as processes, with the real binary, real sockets, real files and kill
// -9.
//
// Most tests wait for timers and disks, and run in parallel. A test runs alone if it sets the
// environment, or if its load takes all processors.
package e2e
