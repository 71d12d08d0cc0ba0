// Package relay makes gRPC calls on behalf of clients that follow no redirects. It calls this
// member within the process, forwards to the metasrv leader, and passes on who the client is.
package relay
