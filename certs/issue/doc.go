// Package issue creates a CA for a metasrv cluster and issues member and client certificates.
// Clusters may also use an external CA.
//
// The certificate subject identifies the owner. CommonName is the name of the member or client.
// Organization is "metasrv:" followed by the role. OrganizationalUnit may be "node:" followed by a
// datanode id. Datanodes and frontends may also be servers: see CA.IssueServerCert.
package issue
