package e2e_test

import (
	"errors"
	"strings"
	"testing"
	"time"
)

// loseVolumes replaces pods by pods with empty volumes.
func (r *release) loseVolumes(t *testing.T, pods ...string) {
	t.Helper()
	for _, pod := range pods {
		r.kubectl(t, "delete", "pvc", "data-"+pod, "--wait=false")
	}
	r.kubectl(t, append([]string{"delete", "pods", "--now"}, pods...)...)
	for _, pod := range pods {
		r.awaitOutput(t, "Running", "get", "pod", pod)
	}
}

func loseOneVolume(pod string) func(*testing.T, *release) {
	return func(t *testing.T, r *release) {
		r.loseVolumes(t, pod)
		eventually(t, func() error { return r.checkSize(t, 3, 3) })
	}
}

// loseMetadata empties the volumes of all members, and checks that they form no cluster.
func (r *release) loseMetadata(t *testing.T) {
	t.Helper()
	r.loseVolumes(t, strings.Fields(r.kubectl(t, "get", "pods", selector("members"), "-o", "jsonpath={.items[*].metadata.name}"))...)
	consistently(t, func() error {
		_, err := r.tryMetactl("table", "list", "--timeout=2s")
		if err == nil || strings.Contains(r.kubectl(t, "get", "pods", selector("members")), "1/1") {
			return errors.New("members without data serve")
		}
		return nil
	})
	t.Log(r.awaitOutput(t, "restore", "exec", "service/metasrv", "--", "metactl", "status"))
	t.Log(r.status(t, "members"))
	r.awaitOutput(t, "0/1", "get", "pods", selector("controller")) // or helm --wait would succeed
}

// restore takes the one step of docs/kubernetes.md. It confirms the state when new frontends,
// which have cached no routes, have found all rows.
func (r *release) restore(t *testing.T, values string) {
	t.Helper()
	r.upgrade(t, values+",frontends.podAnnotations.restored=at-"+time.Now().Format("150405"))
	eventually(t, func() error {
		_, err := r.tryMetactl("table", "route", "points")
		return err
	})
	report := r.report(t)
	t.Logf("the slowest write until the restore took %s", report.Slowest.Round(time.Millisecond))
	r.wantAllRows(t, report)
	r.metactl(t, "quarantine", "end", r.status(t, "cluster-id"))
}

func rebuildFromDatanodes(t *testing.T, r *release) {
	r.loseMetadata(t)
	r.restore(t, "restore.from=datanodes")
	r.wantSize(t, 3, 3)
}

// recoverFromOneMember loses the majority, and follows docs/kubernetes.md.
func recoverFromOneMember(t *testing.T, r *release) {
	r.loseVolumes(t, "metasrv-0", "metasrv-1")
	old := r.uids(t, "pods", selector("members"))
	r.beginUpgrade(t, "members.paused=true")
	eventually(t, func() error { return r.checkReplaced(t, old) })
	r.awaitOutput(t, "Running", "get", "pod", "metasrv-2")
	r.kubectl(t, "exec", "metasrv-2", "--", "metasrv", "recover", "--i-understand-that-writes-may-be-lost", r.status(t, "cluster-id"))
	r.restore(t, "members.paused=false")
	r.wantSize(t, 3, 3)
}

// restoreBackup loses the metadata twice, because the setting must work only once.
func restoreBackup(t *testing.T, r *release) {
	r.metactl(t, "kv", "put", "greeting", "saved")
	for _, values := range []string{"restore.from=/backups", "restore.id=2"} {
		backups := r.metactl(t, "backup", "list", "/backups", "-o", "json")
		eventually(t, func() error {
			if r.metactl(t, "backup", "list", "/backups", "-o", "json") == backups {
				return errors.New("no further backup was saved")
			}
			return nil
		})
		r.loseMetadata(t)
		r.restore(t, values)
		if got := r.metactl(t, "kv", "get", "greeting"); !strings.Contains(got, "saved") {
			t.Fatalf("the restored key is %q", got)
		}
	}
}
