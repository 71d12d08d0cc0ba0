package e2e_test

import (
	"fmt"
	"strings"
	"testing"
)

// upgradeBesideAutoscaler scales the frontends as an autoscaler does, which has no metrics here.
func upgradeBesideAutoscaler(t *testing.T, r *release) {
	wantFrontends := func(want string) {
		t.Helper()
		if got := r.kubectl(t, "get", "deployment/metasrv-frontends", "-o", "jsonpath={.spec.replicas}"); got != want {
			t.Fatalf("there are %s frontends, want %s", got, want)
		}
	}
	r.kubectl(t, "autoscale", "deployment/metasrv-frontends", "--min=1", "--max=4")
	r.upgrade(t, "cluster.dropRetention=2 days")
	wantFrontends("2")
	r.kubectl(t, "scale", "deployment/metasrv-frontends", "--replicas=3")
	r.upgrade(t, "cluster.stateQuota=0.25 GiB")
	wantFrontends("3")
	r.kubectl(t, "scale", "deployment/metasrv-frontends", "--replicas=2")
	r.upgrade(t, "cluster.dropRetention=3d")
	r.rollBack(t)
	wantFrontends("2")
	for _, want := range []string{"48h", "256 MiB"} {
		if settings := r.metactl(t, "config", "get"); !strings.Contains(settings, want) {
			t.Errorf("the settings lack %s:\n%s", want, settings)
		}
	}
}

func checkControllerRole(t *testing.T, r *release) {
	for request, want := range map[string]string{
		"delete pods/metasrv-datanodes-1": "yes",
		"delete pvc/data-metasrv-2":       "yes",
		"delete pods/writer":              "no",
		"patch pods/writer":               "no",
		"delete pvc/data-other-0":         "no",
		"get secrets/other":               "no",

		"create pods/writer --subresource=eviction": "no",
	} {
		args := append([]string{"auth", "can-i", "--as=system:serviceaccount:" + r.namespace + ":metasrv-controller"}, strings.Fields(request)...)
		if got, _ := r.tryKubectl(args...); got != want {
			t.Errorf("may the controller %s? %q, want %q", request, got, want)
		}
	}
}

// setCapacity does the work of a CSI driver for the claims of three members and three datanodes.
func (r *release) setCapacity(t *testing.T, size string) {
	t.Helper()
	for _, set := range []string{"metasrv", "metasrv-datanodes"} {
		for i := range 3 {
			r.kubectl(t, "patch", "pvc", fmt.Sprintf("data-%s-%d", set, i), "--subresource=status", "--type=merge",
				"-p", fmt.Sprintf(`{"status": {"capacity": {"storage": %q}}}`, size))
		}
	}
}

// allowExpansion sets allowVolumeExpansion of the release's storage class until the test ends.
func (r *release) allowExpansion(t *testing.T, allow bool) {
	t.Helper()
	class := "storageclass/" + r.kubectl(t, "get", "pvc/data-metasrv-0", "-o", "jsonpath={.spec.storageClassName}")
	set := func(allow bool) {
		r.kubectl(t, "patch", class, "-p", fmt.Sprintf(`{"allowVolumeExpansion": %t}`, allow))
	}
	before := r.kubectl(t, "get", class, "-o", "jsonpath={.allowVolumeExpansion}") == "true"
	t.Cleanup(func() { set(before) })
	set(allow)
}

// growVolumes needs no driver that can grow volumes, so it checks all but the file systems.
func growVolumes(t *testing.T, r *release) {
	awaitStatus := func(want string) {
		t.Helper()
		t.Log(r.awaitOutput(t, want, "get", "configmap", "metasrv-status", "-o", "jsonpath={.data.datanodes}"))
	}
	requests := []string{"get", "pvc", selector("members,datanodes"), "-o", "jsonpath={.items[*].spec.resources.requests.storage}"}
	datanodes := r.uids(t, "pods", selector("datanodes"))
	r.setCapacity(t, "1Gi")
	r.allowExpansion(t, false)
	r.beginUpgrade(t, "members.storage.size=2GiB,datanodes.storage.size=2 GiB")
	awaitStatus("must support resize")
	r.allowExpansion(t, true)
	r.awaitOutput(t, "2Gi 2Gi 2Gi 2Gi 2Gi 2Gi", requests...)
	awaitStatus("has not grown to 2Gi yet")
	r.setCapacity(t, "2Gi")
	eventually(t, func() error { return r.checkReplaced(t, datanodes) }) // they tell metasrv the new size

	r.allowExpansion(t, false)
	r.upgrade(t, "datanodes.replicas=4")
	r.awaitOutput(t, "2Gi 2Gi 2Gi 2Gi 2Gi 2Gi 2Gi", requests...)
	r.upgrade(t, "datanodes.replicas=3")
	r.wantSize(t, 3, 3)
	r.allowExpansion(t, true)
}
