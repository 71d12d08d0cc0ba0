package e2e_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
)

func selector(components string) string {
	return "--selector=app.kubernetes.io/component in (" + components + ")"
}

// uids returns the UIDs of the objects that kubectl get finds.
func (r *release) uids(t *testing.T, args ...string) []string {
	t.Helper()
	return strings.Fields(r.kubectl(t, append([]string{"get", "--no-headers", "-o", "custom-columns=:metadata.uid"}, args...)...))
}

// checkReplaced fails if one of the old pods still exists.
func (r *release) checkReplaced(t *testing.T, old []string) error {
	t.Helper()
	for _, uid := range r.uids(t, "pods") {
		if slices.Contains(old, uid) {
			return fmt.Errorf("the pod %s was not replaced", uid)
		}
	}
	return nil
}

// status returns a key of the controller's ConfigMap.
func (r *release) status(t *testing.T, key string) string {
	t.Helper()
	return r.kubectl(t, "get", "configmap", "metasrv-status", "-o", "jsonpath={.data."+key+"}")
}

// checkReady fails while the controller has something to do.
func (r *release) checkReady(t *testing.T) error {
	t.Helper()
	for _, component := range []string{"members", "datanodes"} {
		if status := r.status(t, component); status != "ready" {
			return fmt.Errorf("%s: %s", component, status)
		}
	}
	return nil
}

func (r *release) awaitHealthy(t *testing.T) {
	t.Helper()
	eventually(t, func() error {
		if _, err := r.tryMetactl("status"); err != nil {
			return err
		}
		return r.checkReady(t)
	})
}

// checkSize fails unless Kubernetes and metasrv have exactly so many members and datanodes.
func (r *release) checkSize(t *testing.T, members, datanodes int) error {
	t.Helper()
	ready := r.kubectl(t, "get", "statefulset", "metasrv", "metasrv-datanodes", "-o", "jsonpath={.items[*].status.readyReplicas}")
	if want := fmt.Sprint(members, datanodes); ready != want {
		return fmt.Errorf("the ready members and datanodes are %q, want %q", ready, want)
	}
	if claims := len(r.uids(t, "pvc", selector("members,datanodes"))); claims != members+datanodes {
		return fmt.Errorf("there are %d claims, want %d", claims, members+datanodes)
	}
	for _, list := range []struct {
		kind, port string
		want       int
	}{{"member", ":3003", members}, {"node", ":4001", datanodes}} {
		out, err := r.tryMetactl(list.kind, "list")
		if err != nil {
			return err
		}
		table, _, _ := strings.Cut(out, "\n\n") // problems follow
		if strings.Count(table, list.port) != list.want {
			return fmt.Errorf("want %d addresses with %s in:\n%s", list.want, list.port, out)
		}
	}
	return nil
}

func (r *release) wantSize(t *testing.T, members, datanodes int) {
	t.Helper()
	if err := r.checkSize(t, members, datanodes); err != nil {
		t.Fatal(err)
	}
}

// awaitOutput waits until kubectl prints the wanted text, whatever its exit code, and returns the
// line with that text.
func (r *release) awaitOutput(t *testing.T, want string, args ...string) (found string) {
	t.Helper()
	eventually(t, func() error {
		out := r.allOutput(args...)
		for found = range strings.Lines(out) {
			if strings.Contains(found, want) {
				return nil
			}
		}
		return fmt.Errorf("kubectl %v lacks %q:\n%s", args, want, out)
	})
	return found
}
