// Package access authenticates and authorizes the callers of a member, and audits their calls. It
// also encrypts the ports for clients. The rules are in packages auth and audit.
package access
