// Package auth implements the rules of access control: caller identities, the roles permitted for
// each RPC, and the tokens in the replicated state. It does not use connections or clocks.
package auth
