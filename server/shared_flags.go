package server

import (
	"cmp"
	"net/url"
	"strconv"
	"time"

	"github.com/metasrv/metasrv/backup"
	"github.com/metasrv/metasrv/raftfsm"
	"github.com/metasrv/metasrv/scheduler/load"
)

// sharedFlags returns the values of the flags that all members must share, because they affect
// elections, or apply only while their member leads. The status shows them to every reader, so they
// must contain no secret. Security flags are in securitySettings.
func (c *Config) sharedFlags(backups *backup.Schedule) map[string]string {
	flags := map[string]string{
		"election-timeout":      c.Timing.Election.String(),
		"heartbeat-interval":    c.HeartbeatInterval.String(),
		"suspect-after":         c.SuspectAfter.String(),
		"down-after":            c.DownAfter.String(),
		"load-window":           cmp.Or(c.LoadWindow, load.Window*time.Second).String(),
		"initial-cluster-state": choose(c.InitialClusterState == raftfsm.ClusterAuto, "auto", "not auto"),
		"audit-log":             choose(c.AuditLog != "", "on", "off"),
		"expected-members":      strconv.Itoa(c.Autopilot.ExpectedMembers),
		"platform-url":          "off",
		"backup-to":             "off",
	}
	if c.Autopilot.ExpectedMembers != 0 {
		flags["dead-member-timeout"] = c.Autopilot.DeadMemberTimeout.String()
	}
	if platform, err := url.Parse(c.PlatformURL); err == nil && c.PlatformURL != "" {
		flags["platform-url"] = platform.Scheme + "://" + platform.Host // the rest may have a secret
	}
	if backups.Store != nil {
		flags["backup-to"] = backups.Store.String()
		flags["backup-interval"] = c.Backups.Interval.String()
		flags["backup-retain"] = strconv.Itoa(c.Backups.Retain)
	}
	return flags
}

func choose(condition bool, yes, no string) string {
	if condition {
		return yes
	}
	return no
}
