package e2e_test

import (
	"cmp"
	"strings"
	"testing"
)

// TestDefaults begins with the latest release, if the flags name it.
func TestDefaults(t *testing.T) {
	r := newRelease(t)
	r.chart = cmp.Or(*releasedChart, r.chart)
	r.image = cmp.Or(*releasedImage, r.image)
	r.install(t, "")
	r.play(t,
		scenario{name: "upgrade from the latest release", run: upgradeFromRelease},
		scenario{name: "console", run: openConsole},
		scenario{name: "harmful upgrades", run: tryHarmfulUpgrades},
		scenario{name: "autoscaler of the frontends", run: upgradeBesideAutoscaler},
		scenario{name: "broken pods", run: rollOutBesideBrokenPods},
		scenario{name: "lost volume of a member", run: loseOneVolume("metasrv-0"), disruptive: true},
		scenario{name: "lost volume of a datanode", run: loseOneVolume("metasrv-datanodes-1"), disruptive: true},
		scenario{name: "lost majority", run: recoverFromOneMember, disruptive: true},
		scenario{name: "lost metadata", run: rebuildFromDatanodes, disruptive: true},
	)
}

func TestWithTLS(t *testing.T) {
	r := newRelease(t)
	r.tls = true
	r.kubectl(t, "create", "-f", "testdata/backups.yaml")
	r.install(t, "backup.existingClaim=backups,backup.interval=1m,networkPolicy.enabled=true,networkPolicy.memberClients[0].podSelector.matchLabels.app=writer")
	r.play(t,
		scenario{name: "console", run: openConsole},
		scenario{name: "roles", run: checkRoles},
		scenario{name: "rollout", run: rollOut},
		scenario{name: "scale members", run: scaleMembers},
		scenario{name: "scale datanodes", run: scaleDatanodes},
		scenario{name: "lost metadata", run: restoreBackup, disruptive: true},
	)
}

func TestController(t *testing.T) {
	r := newRelease(t)
	r.install(t, "members.settings.load-window=10s,members.minReadySeconds=5,datanodes.minReadySeconds=5,"+
		"members.storage.size=1Gi,datanodes.storage.size=1Gi")
	r.play(t,
		scenario{name: "bad image", run: rollOutBadImage},
		scenario{name: "datanode that is ready but down", run: rollOutWrongAddress},
		scenario{name: "datanode outside its volume", run: rollOutWrongFolder},
		scenario{name: "member without its port", run: rollOutWrongPort},
		scenario{name: "bad setting and a restart", run: restartBesideBadSetting, disruptive: true},
		scenario{name: "role of the controller", run: checkControllerRole},
		scenario{name: "growing volumes", run: growVolumes},
		scenario{name: "advice", run: scaleByAdvice},
		scenario{name: "killed in each step", run: killControllerInEachStep},
	)
}

func openConsole(t *testing.T, r *release) {
	scheme, certs := r.access()
	long := "metasrv." + r.namespace
	for _, host := range []string{"metasrv", long, long + ".svc", long + ".svc.cluster.local"} {
		page := r.kubectl(t, "exec", "writer", "--", "writer", "-certs="+certs, "-get="+scheme+"://"+host+":3004/")
		if !strings.Contains(page, "metasrv-2") {
			t.Errorf("the console at %s doesn't show the members:\n%s", host, page)
		}
	}
}

// Each upgrade is only a dry run, in case that it is not refused.
func tryHarmfulUpgrades(t *testing.T, r *release) {
	for values, want := range map[string]string{
		"fullnameOverride=other":          "by an empty one",
		"example.enabled=false":           "stop all datanodes",
		"tls.enabled=true":                "tls.enabled differs",
		"members.storage.size=5Gi":        "can't shrink",
		"members.storage.className=other": "must stay",
	} {
		if err := r.tryHelm("upgrade", "--reuse-values", "--dry-run=server", "--set", values); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: want an error with %q, got %v", values, want, err)
		}
	}
}

func checkRoles(t *testing.T, r *release) {
	_, err := r.tryKubectl("exec", "writer", "--", "metactl", "--endpoints=metasrv:3002",
		"--cacert=/tls/ca.crt", "--cert=/tls/tls.crt", "--key=/tls/tls.key", "kv", "put", "key", "value")
	if err == nil || !strings.Contains(err.Error(), "reader") {
		t.Errorf("a reader's write was not refused for its role: %v", err)
	}
}
