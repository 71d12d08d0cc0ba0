package production

import metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"

// tableBackupVersion is the cluster version from which metasrv records the backups of tables.
const tableBackupVersion = 6

func checkMetadataBackups(f *Facts) (findings []Finding) {
	b := f.Backups
	bare := f.membersWhere(func(m Member) bool {
		if m.Setup == nil {
			return m.GetLeader() && b != nil && b.Store == ""
		}
		return !m.Setup.SavesBackups
	})
	switch {
	case bare != nil:
		findings = append(findings, open("members run without --backup-to, so they save no backups while they lead").about("member", bare).
			reconfigure("Name a folder on a network drive, or s3://BUCKET/PREFIX, in the configuration file of each member", `backup-to = "LOCATION"`))
	case b == nil:
		findings = append(findings, unknown("the status of the backups could not be read (%v)", f.BackupsError).
			run("Check again as an operator or an admin", "metactl production check"))
	case b.Store == "":
		findings = append(findings, open("the metasrv leader saves no backups, as in the rehearsal of a restore").run("Find the cause", "metactl status"))
	case b.LastError != "":
		findings = append(findings, open("the last backup has failed (%s)", b.LastError).run("Correct the location or its permissions", "metactl status"))
	case b.Overdue || len(b.Backups) == 0:
		findings = append(findings, open("there is no recent backup yet").run("Wait for the next backup, or find the cause", "metactl status"))
	}
	return append(findings, f.unknownMembers(lacksSetup)...)
}

func checkRowBackups(f *Facts) (findings []Finding) {
	if f.Protection == nil {
		return []Finding{f.unknownProtection()}
	}
	var offered, notOffered, unasked *metasrvpb.NameSample
	var cause error
	for _, missing := range f.Protection.MissingBackups {
		switch offer := f.BackupOffers[missing.Program]; {
		case offer.Error != nil:
			unasked = merge(unasked, missing.Tables)
			cause = offer.Error
		case offer.Offered:
			offered = merge(offered, missing.Tables)
		default:
			notOffered = merge(notOffered, missing.Tables)
		}
	}
	const schedule, command = "Run this each night, with an existing folder or s3://BUCKET/PREFIX", "metactl table backup --all --to LOCATION"
	switch {
	case offered == nil:
	case f.KnowsTableBackups && f.ClusterVersion >= tableBackupVersion:
		findings = append(findings, open("tables have no recent backup").about("table", offered).run(schedule, command))
	default:
		findings = append(findings, unknown("members of an earlier release don't record the backups of tables").about("table", offered).
			run("Upgrade them. This list shows their releases", "metactl member list"))
	}
	if unasked != nil {
		findings = append(findings, unknown("tables have no recent backup, and it is unknown whether their datanodes offer backups (%v)", cause).
			about("table", unasked).run("Check from a machine that reaches the datanodes", "metactl production check"))
	}
	if notOffered != nil {
		findings = append(findings, notApplicable("the datanodes offer no backups, so use the database's own tool").about("table", notOffered))
	}
	return findings
}
