package security

import "crypto/tls"

// MySQL is the former name of MySQLTLSConfig.
//
// Deprecated: Use MySQLTLSConfig.
func (n *Node) MySQL() (config *tls.Config, required bool) { return n.MySQLTLSConfig() }

// CheckProtected is the former name of CheckClientCertRequired.
//
// Deprecated: Use CheckClientCertRequired.
func (n *Node) CheckProtected() error { return n.CheckClientCertRequired() }
