// Package server is the outer layer of a member. It has the gRPC services, the HTTP endpoints and
// the life cycle of the process. It connects the domain packages to a node, and maps their errors
// to gRPC. On the metasrv leader, it starts the loops of package scheduler. It has no rules about
// catalogs, routes or nodes, and decides nothing about them.
//
// Each service has its own file. The services share some files: rpcspec says which member may
// answer an RPC, and interceptor.go enforces it. read.go finds the state for a read. errors.go maps
// errors to gRPC status codes.
package server
