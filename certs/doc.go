// Package certs reads certificates, keys and CAs from files, and encrypts connections with them.
//
// Open reads the files. The returned Store notices when the files change, and reads them again
// before the next connection. So a certificate can be renewed without a restart. The store also
// closes open connections that its changed files would refuse: see Conn.
//
// A certificate may name the role of its owner. A connection to a server with one role, such as a
// metasrv member, fails if the certificate of the server names another role.
//
// The package does not know protocols, and it creates no certificates: package certs/issue does.
package certs
