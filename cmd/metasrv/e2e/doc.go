// Package e2e tests metasrv as processes, with the real binary, real sockets, real files and kill
// -9.
//
// Most tests wait for timers and disks, and run in parallel. A test runs alone if it sets the
// environment, has short leases, or takes all processors. Tests with links run alone, too: a proxy
// reads the list of all sockets for each connection, and other tests make that list long.
package e2e
