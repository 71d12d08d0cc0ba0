// Package access authenticates, authorizes and audits the calls to a member. It also sets up TLS on
// the client ports. The policies are in packages auth and audit.
package access
