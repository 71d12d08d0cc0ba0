// Package certs reads certificates, keys and CAs from files, and encrypts connections with them.
//
// Open returns a Store, which reloads changed files before the next connection. A certificate can
// therefore be renewed without a restart. The store also closes open connections that are invalid
// under the reloaded files. See Conn.
//
// A certificate may contain the role of its owner. A client rejects a server whose certificate has
// an unexpected role.
//
// The package is independent of application protocols. To create certificates, use certs/issue.
package certs
