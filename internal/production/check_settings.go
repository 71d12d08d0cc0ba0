package production

import (
	"fmt"
	"time"

	"github.com/dustin/go-humanize"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

const (
	// The cluster versions that introduced the settings.
	dropRetentionVersion, quotaVersion, eligibleReplicasVersion = 4, 5, 6

	advisedDropRetention = 24 * time.Hour
)

func checkDropRetention(f *Facts) []Finding {
	if f.Config.GetDropRetentionMs() > 0 {
		return nil
	}
	request := &metasrvpb.ConfigureRequest{Change: &metasrvpb.ConfigureRequest_DropRetentionMs{DropRetentionMs: uint64(advisedDropRetention.Milliseconds())}}
	return []Finding{open("a drop deletes the rows of a table at once").
		configure("Keep dropped tables for a day", "drop-retention", fmt.Sprintf("%.0fh", advisedDropRetention.Hours()), request).
		needsVersion(f, dropRetentionVersion)}
}

func checkEligibleReplicas(f *Facts) []Finding {
	if f.Config.GetEligibleLeaderReplicas() {
		return nil
	}
	request := &metasrvpb.ConfigureRequest{Change: &metasrvpb.ConfigureRequest_EligibleLeaderReplicas{EligibleLeaderReplicas: true}}
	return []Finding{open("a region that loses its leader below its minimum waits for an operator, although a replica has all its rows").
		configure("Keep such replicas electable. Below the minimum, reads may then fail too", "eligible-leader-replicas", "on", request).
		needsVersion(f, eligibleReplicasVersion)}
}

// checkQuota advises a quarter of the smallest memory limit. It accepts up to half of it, which is
// where the second copy of the state, for a snapshot, doesn't fit any more.
func checkQuota(f *Facts) []Finding {
	var limit uint64
	allKnown := true
	for _, m := range f.Members {
		own := m.Setup.GetMemoryLimitBytes()
		allKnown = allKnown && own > 0
		if own > 0 && (limit == 0 || own < limit) {
			limit = own
		}
	}
	finding := open("the state has no quota, so clients can fill the memory of all members")
	if quota := f.Config.GetStateQuotaBytes(); quota > 0 {
		if limit == 0 || quota <= limit/2 {
			return nil
		}
		finding = open("the quota of %s is too large for a member with a memory limit of %s", humanize.IBytes(quota), humanize.IBytes(limit))
	}
	mebibytes := limit / 4 / humanize.MiByte
	switch quota := mebibytes * humanize.MiByte; {
	case !allKnown || f.StateBytes == 0:
		finding = finding.run("Not all members have told their memory. Use a quarter of the smallest container, or an eighth of the smallest machine",
			"metactl config set state-quota SIZE")
	case f.StateBytes > quota/4*3:
		finding = finding.advise(fmt.Sprintf("Give the members more memory first. A quota of %s would soon refuse writes, because the state has %s",
			humanize.IBytes(quota), humanize.IBytes(f.StateBytes)))
	default:
		request := &metasrvpb.ConfigureRequest{Change: &metasrvpb.ConfigureRequest_StateQuotaBytes{StateQuotaBytes: quota}}
		finding = finding.configure("Use a quarter of the smallest memory limit", "state-quota", fmt.Sprintf("%dMiB", mebibytes), request)
	}
	return []Finding{finding.needsVersion(f, quotaVersion)}
}

func checkClusterID(f *Facts) (findings []Finding) {
	if bare := f.membersWhere(func(m Member) bool { return m.Setup != nil && m.Setup.ExpectedClusterId != f.ClusterID }); bare != nil {
		findings = append(findings, open("members run without --expect-cluster-id").about("member", bare).
			reconfigure("Add this to their configuration files", fmt.Sprintf(`expect-cluster-id = "%d"`, f.ClusterID)))
	}
	return append(findings, f.unknownMembers(lacksSetup)...)
}
