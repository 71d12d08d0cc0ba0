// Package admit is the admission control of the gRPC port. It decides whether a connection, a
// request, a stream or a scan may begin, and budgets the memory for requests. Authorization is in
// package access.
package admit
