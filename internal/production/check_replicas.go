package production

import (
	"fmt"
	"strconv"

	"github.com/metasrv/metasrv/internal/plural"
	"github.com/metasrv/metasrv/internal/shell"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// minimumVersion is the cluster version that introduced minimums of in-sync replicas.
const minimumVersion = 5

// isAllShared reports whether the cluster keeps rows only in shared stores.
func isAllShared(p *metasrvpb.ProtectionSummary) bool {
	return p.SharedDatanodes > 0 && p.LocalDatanodes == 0 && p.LocalTables == 0
}

const allShared = "all rows are in a shared store, which needs no replicas"

func checkReplicas(f *Facts) (findings []Finding) {
	p := f.Protection
	if p == nil {
		return []Finding{f.unknownProtection()}
	}
	if isAllShared(p) {
		return []Finding{notApplicable(allShared)}
	}
	enoughNodes := p.UsableDatanodes >= p.NeededDatanodes
	if !enoughNodes {
		findings = append(findings, open("%d replicas need as many datanodes, but only %d can take replicas", p.NeededDatanodes, p.UsableDatanodes).
			run("Start more datanodes. They must keep leases, and be neither drained nor in a group", "metactl node list"))
	}
	if few := p.FewReplicas; few != nil {
		finding := open("tables have too few replicas to keep each write on two disks while a datanode is down").about("table", few).
			run("Add replicas to each table", "metactl table set-replicas "+shell.Args([]string{first(few), fmt.Sprint(p.AdvisedReplicas)}, "--wait"))
		if enoughNodes {
			finding = finding.change(AddReplicas, "add replicas, and wait until they are in sync, for "+finding.Subjects.String())
		}
		findings = append(findings, finding)
	}
	if few := p.FewUnmanagedReplicas; few != nil {
		findings = append(findings, open("tables have too few replicas, on datanodes whose replicas metasrv can't change").about("table", few).
			run("Add replicas with the database's own tools", "metactl table route "+shell.Arg(first(few))))
	}
	if p.OutOfSync != nil {
		findings = append(findings, open("tables have replicas that are down or out of sync").about("table", p.OutOfSync).
			run("Find the cause", "metactl status"))
	}
	return findings
}

func checkMinimum(f *Facts) (findings []Finding) {
	p := f.Protection
	if p != nil && isAllShared(p) {
		return []Finding{notApplicable(allShared)}
	}
	lacking := p.GetOwnMinimumOfOne()
	if f.Config.GetMinInSyncReplicas() < advisedMinimum {
		finding := open("the cluster's minimum is 1, so a write may be on one disk, and new tables get only 2 replicas by default")
		if following := p.GetDefaultMinimumOfOne(); following != nil {
			finding = finding.about("table", following)
		}
		request := &metasrvpb.ConfigureRequest{Change: &metasrvpb.ConfigureRequest_MinInSyncReplicas{MinInSyncReplicas: advisedMinimum}}
		findings = append(findings, finding.configure("Raise the minimum for existing and new tables", "min-in-sync-replicas", strconv.Itoa(advisedMinimum), request).
			needsVersion(f, minimumVersion))
	} else {
		lacking = merge(lacking, p.GetDefaultMinimumOfOne())
	}
	if p == nil {
		return append(findings, f.unknownProtection())
	}
	if lacking != nil {
		finding := open("tables have a minimum of 1 in spite of the cluster's setting").about("table", lacking)
		findings = append(findings, finding.
			run("Let each table follow the cluster's setting", "metactl table alter "+shell.Arg(first(lacking), "--min-in-sync-replicas", "default")).
			change(ResetMinimums, "replace the minimum of 1 by the cluster's minimum, for "+finding.Subjects.String()))
	}
	if nodes := p.DatanodesWithoutMinimum; nodes != nil && f.ClusterVersion >= minimumVersion {
		findings = append(findings, open("datanodes can't enforce a minimum, so their tables have none").about("datanode", nodes).
			run("Upgrade their program. Datanodes in groups or without leases never enforce one", "metactl node get "+first(nodes)))
	}
	return findings
}

func checkZones(f *Facts) []Finding {
	return append(checkMemberZones(f), checkDatanodeZones(f)...)
}

func checkMemberZones(f *Facts) (findings []Finding) {
	findings = f.unknownMembers(func(m Member) bool { return m.GetVoter() && lacksSetup(m) })
	if bare := f.membersWhere(func(m Member) bool { return m.GetVoter() && m.Setup != nil && m.Setup.Zone == "" }); bare != nil {
		findings = append(findings, open("members run without --zone").about("member", bare).
			reconfigure("Put its zone into the configuration file of each member", `zone = "ZONE"`))
	}
	if findings != nil {
		return findings
	}
	voters := f.membersWhere(Member.GetVoter).GetTotal()
	for _, m := range f.Members {
		zone := m.Setup.GetZone()
		if inZone := f.membersWhere(func(m Member) bool { return m.GetVoter() && m.Setup.Zone == zone }); inZone != nil && 2*inZone.Total >= voters {
			return []Finding{open("the loss of zone %q would stop metasrv, because it has %d of %s", zone, inZone.Total, plural.Count(voters, "voter")).
				about("member", inZone).run("Spread three or five members over three zones", "metactl member add --help")}
		}
	}
	return nil
}

func checkDatanodeZones(f *Facts) []Finding {
	switch p := f.Protection; {
	case p == nil:
		return []Finding{f.unknownProtection()}
	case p.DatanodesWithoutZone != nil:
		return []Finding{open("datanodes have no label zone").about("datanode", p.DatanodesWithoutZone).
			advise("Give each datanode its zone. Programs on the kit read METASRV_NODE_LABELS=zone=ZONE").
			run("Restart one datanode at a time, and ask before each", "metactl node ok-to-stop "+first(p.DatanodesWithoutZone))}
	case p.Zones < 2:
		return []Finding{open("the datanodes are in %s", plural.Count(p.Zones, "zone")).run("Start datanodes in three zones", "metactl node list")}
	case p.CrowdedZone != nil:
		finding := open("the loss of one zone would leave too few replicas of some regions").about("table", p.CrowdedZone)
		if p.Zones == 2 {
			return []Finding{finding.run("Start datanodes in a third zone, or give each table two replicas in each zone",
				"metactl table set-replicas "+shell.Args([]string{first(p.CrowdedZone), "4"}, "--wait"))}
		}
		return []Finding{finding.run("Let metasrv spread the replicas, which it does by default", "metactl scheduler set rules auto").
			run("If they stay, look for a pause, an exclusion or a placement rule", "metactl scheduler status")}
	}
	return nil
}
