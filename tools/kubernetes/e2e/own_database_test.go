package e2e_test

import (
	"fmt"
	"strings"
	"testing"
)

const zoneLabel = "topology.kubernetes.io/zone"

// TestOwnDatabase runs examples/kv, with the values for platforms that are not the defaults.
func TestOwnDatabase(t *testing.T) {
	r := newRelease(t)
	machine := r.kubectl(t, "get", "nodes", "-o", "jsonpath={.items[0].metadata.name}")
	if _, err := r.tryKubectl("label", "node", machine, zoneLabel+"=test-zone"); err == nil { // or it has a zone
		t.Cleanup(func() { r.kubectl(t, "label", "node", machine, zoneLabel+"-") })
	}
	r.kubectl(t, "create", "-f", "testdata/backups.yaml")
	t.Cleanup(func() {
		r.kubectl(t, "delete", "clusterrole,clusterrolebinding", "metasrv-controller."+r.namespace, "--ignore-not-found")
	})
	r.helm(t, "install", "--wait", "--values", "testdata/kv.yaml", "--set-string", r.imageValues("image", "datanodes.image"))

	t.Run("host and zone", func(t *testing.T) {
		zone := r.kubectl(t, "get", "node", machine, "-o", `jsonpath={.metadata.labels.topology\.kubernetes\.io/zone}`)
		nodes := strings.Join(strings.Fields(r.metactl(t, "node", "list", "-o", "json")), "")
		for _, label := range []string{fmt.Sprintf(`"host":%q`, machine), fmt.Sprintf(`"zone":%q`, zone)} {
			if strings.Count(nodes, label) < 3 {
				t.Errorf("not each datanode has %s: %s", label, nodes)
			}
		}
		if members := r.metactl(t, "member", "list", "-o", "json"); !strings.Contains(members, zone) {
			t.Errorf("the member lacks its zone: %s", members)
		}
	})
	t.Run("drain", func(t *testing.T) {
		r.kubectl(t, "drain", machine, "--dry-run=server", "--timeout=1m", "--pod-selector=test=own-database,app.kubernetes.io/component!=table-backup")
	})
	t.Run("scheduled backup and restore", func(t *testing.T) { backUpAndRestore(t, r) })
}

func (r *release) kv(t *testing.T, args ...string) string {
	t.Helper()
	return r.kubectl(t, append([]string{"exec", "metasrv-0", "--", "kv", "-metasrv=metasrv:3002",
		"-cacert=/etc/metactl-tls/ca.crt", "-cert=/etc/metactl-tls/tls.crt", "-key=/etc/metactl-tls/tls.key"}, args...)...)
}

// backUpAndRestore follows docs/kubernetes.md.
func backUpAndRestore(t *testing.T, r *release) {
	const rows = 20
	r.kv(t, "create", "orders")
	for i := range rows {
		r.kv(t, "put", "orders", fmt.Sprint("key-", i), fmt.Sprint("saved-", i))
	}
	r.upgrade(t, "tableBackup.enabled=true")
	r.awaitOutput(t, "Complete", "get", "jobs")
	r.upgrade(t, "tableBackup.schedule=0 0 1 1 *")
	eventually(t, func() error {
		if active := r.kubectl(t, "get", "cronjob/metasrv-backup", "-o", "jsonpath={.status.active}"); active != "" {
			return fmt.Errorf("a backup still runs: %s", active)
		}
		return nil
	})
	r.kv(t, "put", "orders", "key-0", "overwritten")

	job := r.kubectl(t, "create", "job", "restore", "--from=cronjob/metasrv-backup", "--dry-run=client", "-o", "yaml")
	job, err := r.pipeToKubectl(job, "patch", "--local", "-f", "-", "-o", "yaml", "-p", `{"spec": {"template": {"spec": {"containers": [{"name": "table-backup",
		"command": ["metactl", "table", "restore"], "args": ["orders", "--as=orders_old", "--from=/backups"]}]}}}}`)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := r.pipeToKubectl(job, "create", "-f", "-"); err != nil {
		t.Fatal(err)
	}
	if _, err := r.tryKubectl("wait", "job/restore", "--for=condition=Complete", "--timeout=3m"); err != nil {
		t.Fatal(err, r.allOutput("logs", "job/restore"))
	}
	for i := range rows {
		if got, want := r.kv(t, "get", "orders_old", fmt.Sprint("key-", i)), fmt.Sprint("saved-", i); got != want {
			t.Errorf("the restored row is %q, want %q", got, want)
		}
	}
}
