// Package e2e tests metasrv as processes, with the real binary, real sockets, real files and kill
// -9.
//
// Most tests wait for timers and disks, so they run in parallel. A test runs serially if it sets
// environment variables, uses short leases, or needs all CPUs.
//
// Tests that use the proxies of package links also run serially. These proxies scan the machine's
// socket table for each connection, and parallel tests would make that table large.
package e2e
