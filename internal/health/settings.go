package health

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// SecuritySetting is a security setting that all members should share.
type SecuritySetting struct {
	// Flag is the name of the flag of metasrv server.
	Flag string
	// Value returns the setting of a member as text.
	Value func(*metasrvpb.SecuritySettings) string
}

// SecuritySettings returns all security settings.
func SecuritySettings() []SecuritySetting {
	type set = *metasrvpb.SecuritySettings
	onOff := func(flag string, on func(set) bool) SecuritySetting {
		return SecuritySetting{flag, func(s set) string {
			if on(s) {
				return "on"
			}
			return "off"
		}}
	}
	cas := func(flag string, digest func(set) string) SecuritySetting {
		return SecuritySetting{flag, func(s set) string {
			if digest(s) == "" {
				return "off"
			}
			return "on (CAs " + digest(s) + ")"
		}}
	}
	return []SecuritySetting{
		onOff("auth", set.GetAuth), onOff("cert-file", set.GetTls), cas("trusted-ca-file", set.GetClientCas),
		{"client-crl-file", func(s set) string {
			if s.RevokedCertificates == nil {
				return "off"
			}
			return fmt.Sprintf("on (%d revoked)", s.GetRevokedCertificates())
		}},
		onOff("peer-cert-file", set.GetPeerTls), cas("peer-trusted-ca-file", set.GetPeerCas), onOff("allow-plaintext", set.GetAllowPlaintext),
	}
}

// MemberSettings maps member ids to their security settings.
type MemberSettings map[string]*metasrvpb.SecuritySettings

// flags returns the security settings as text.
func (all MemberSettings) flags() MemberFlags {
	flags := MemberFlags{}
	for id, set := range all {
		flags[id] = map[string]string{}
		for _, s := range SecuritySettings() {
			flags[id][s.Flag] = s.Value(set)
		}
	}
	return flags
}

// Differences returns the settings that differ between the members.
func (all MemberSettings) Differences() []SecuritySetting {
	differing := all.flags().Differences()
	return slices.DeleteFunc(SecuritySettings(), func(s SecuritySetting) bool { return !slices.Contains(differing, s.Flag) })
}

// Notices returns warnings about settings that differ between members, and about members that
// accept any certificate from their CA as a raft peer.
func (all MemberSettings) Notices() (notices []Problem) {
	if len(all.Differences()) > 0 {
		notices = append(notices, SettingsDiffer(all))
	}
	open := slices.DeleteFunc(slices.Sorted(maps.Keys(all)), func(id string) bool { return !all[id].GetPeerCertificates() || all[id].GetPeerIdentity() })
	if len(open) > 0 {
		notices = append(notices, PeerIdentityUnchecked(open))
	}
	return notices
}

// SettingsDiffer describes members with different security settings.
func SettingsDiffer(all MemberSettings) Problem {
	flags := all.flags()
	p := rowOf("settings_differ").problem("the security settings of the members differ: %s", flags.describeDifferences()).
		suchAs(subjects(subjectMember, slices.Sorted(maps.Keys(all)))...).
		run("Give all members the same files and flags. After a change of its flags, restart a member", cmdRestartMember)
	if ids := flags.groupByValue("auth"); len(ids) > 1 && !all[ids["on"][0]].GetAuthRequired() {
		p = p.run("A member without --auth opens the whole cluster. To keep it from serving clients", "metactl auth require")
	}
	return p
}

// PeerIdentityUnchecked describes members whose raft port accepts any certificate signed by their
// CA as a peer.
func PeerIdentityUnchecked(ids []string) Problem {
	return rowOf("peer_identity_unchecked").problem(
		"the raft port of %s accepts any certificate of its CA as a member, so other workloads of that CA can read and change everything",
		strings.Join(ids, ", ")).
		suchAs(subjects(subjectMember, ids)...).
		advise("Give the members certificates with the organization metasrv:member").
		run("Or name them in --peer-cert-allowed-cn or --peer-cert-allowed-uri, and restart each", cmdRestartMember)
}
