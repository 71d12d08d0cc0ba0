// Package member is what the services of a member share: reads at each read level, proposals, the
// term of the metasrv leader, response headers and the graceful shutdown.
//
// Each package above it declares the methods of Member that it needs as an interface.
package member
