package production

import (
	"net"

	"github.com/metasrv/metasrv/internal/shell"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// authRequirementVersion is the cluster version that introduced "metactl auth require".
const authRequirementVersion = 4

// membersWithSecurity returns the members whose security settings are known and match, or nil.
func (f *Facts) membersWithSecurity(match func(*metasrvpb.SecuritySettings) bool) *metasrvpb.NameSample {
	return f.membersWhere(func(m Member) bool { return m.Security != nil && match(m.Security) })
}

func checkTLS(f *Facts) (findings []Finding) {
	plain := f.membersWithSecurity(func(s *metasrvpb.SecuritySettings) bool { return !s.Tls || !s.PeerTls || !s.PeerCertificates })
	lenient := f.membersWithSecurity((*metasrvpb.SecuritySettings).GetAllowPlaintext)
	switch {
	case plain != nil:
		id := first(plain)
		findings = append(findings, open("members have ports without TLS, or accept any process as a member").about("member", plain).
			run("Create a CA, unless you have one", "metactl cert create-ca").
			run("Create a certificate for each member", "metactl cert create-member "+shell.Arg(id, f.hostFlags(id)...)).
			run(`Switch the members and their clients over without an outage, as "Switching a running cluster" in docs/tls.md says. Follow the progress`,
				"metactl auth status"))
	case lenient != nil:
		findings = append(findings, open("members still accept plaintext").about("member", lenient).
			reconfigure("Once all clients use TLS, set this in the configuration file of each member", "allow-plaintext = false"))
	}
	return append(findings, f.unknownMembers(lacksSecurity)...)
}

// hostFlags returns a flag --host for each host of a member.
func (f *Facts) hostFlags(id string) (flags []string) {
	seen := map[string]bool{}
	for _, m := range f.Members {
		for _, addr := range []string{m.GetGrpcAddr(), m.GetRaftAddr()} {
			if host, _, err := net.SplitHostPort(addr); m.GetId() == id && err == nil && !seen[host] {
				seen[host] = true
				flags = append(flags, "--host", shell.Quote(host))
			}
		}
	}
	return flags
}

func checkRoles(f *Facts) []Finding {
	findings := f.unknownMembers(lacksSecurity)
	if bare := f.membersWithSecurity(func(s *metasrvpb.SecuritySettings) bool { return !s.Auth }); bare != nil {
		return append([]Finding{open("members run without --auth, so each caller can change everything").about("member", bare).
			run("Create a token for an admin, and likewise give each client a token or a certificate", "metactl token create --role admin --name NAME").
			reconfigure("Then add this to the configuration file of each member", "auth = true")}, findings...)
	}
	// The requirement would lock the clients of a member without --auth out, so all must be known.
	if findings != nil || f.membersWithSecurity((*metasrvpb.SecuritySettings).GetAuthRequired) != nil {
		return findings
	}
	finding := open("one member that starts without --auth would open the whole cluster").run("Prevent that, as an admin", "metactl auth require")
	if f.Role == metasrvpb.Role_ROLE_ADMIN {
		finding = finding.change(RequireAuth, "require authentication, which all members use already")
	}
	return []Finding{finding.needsVersion(f, authRequirementVersion)}
}
