package kubernetes_test

import (
	"bytes"
	"context"
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"testing"

	appsv1 "k8s.io/api/apps/v1"
	"k8s.io/apimachinery/pkg/util/strategicpatch"
	"sigs.k8s.io/yaml"
)

// exampleID is the id of the cluster in deploy/kubernetes/README.md.
const exampleID = "4830896148323016013"

// follow runs the commands of a chapter of deploy/kubernetes/README.md, without retries.
func (c *cluster) follow(ctx context.Context, t *testing.T, title string) {
	t.Helper()
	files, commands := chapter(t, title)
	for _, command := range commands {
		t.Log(command)
		command = strings.ReplaceAll(command, exampleID, c.id)
		var args []string
		is := func(prefix string) bool {
			rest, found := strings.CutPrefix(command, prefix)
			args = strings.Fields(rest)
			return found
		}
		switch {
		case is("metactl "):
			c.run(ctx, t, []string{}, nil, append([]string{"metactl"}, args...))
		case is("kubectl exec "):
			c.exec(ctx, t, args)
		case command == "kubectl apply -k deploy/kubernetes/base":
			c.writeFiles(t, files)
			c.apply(ctx, t)
		case is("kubectl patch statefulset metasrv --patch-file "):
			patch, err := yaml.YAMLToJSON(must(os.ReadFile(filepath.Join("../..", args[0])))(t))
			if err != nil {
				t.Fatal(err)
			}
			c.patch(ctx, t, patch)
		case is("kubectl scale statefulset metasrv --replicas="):
			c.patch(ctx, t, []byte(`{"spec": {"replicas": `+strconv.Itoa(must(strconv.Atoi(args[0]))(t))+`}}`))
		case command == "kubectl rollout status statefulset metasrv":
			for _, p := range c.pods[:*c.members.Spec.Replicas] {
				p.waitReady(ctx, t)
			}
		case is("kubectl wait pod -l app.kubernetes.io/name=metasrv --for=delete "):
			if slices.ContainsFunc(c.pods, (*pod).runs) {
				t.Fatal("the pods are not deleted")
			}
		case is("kubectl wait pod ") && args[1] == "--for=condition=Ready":
			c.pod(t, args[0]).waitReady(ctx, t)
		case is("kubectl delete pvc "):
			for _, claim := range slices.DeleteFunc(args, func(arg string) bool { return arg == "--wait=false" }) {
				p := c.pod(t, strings.TrimPrefix(claim, "data-"))
				if p.runs() {
					t.Fatalf("%s still uses %s", p.name, claim)
				}
				c.loseVolume(t, p)
			}
		case is("kubectl delete pod "):
			p := c.pod(t, args[0])
			p.stop()
			c.start(ctx, t, p)
		default:
			t.Fatalf("the test doesn't know the command %s", command)
		}
	}
}

// must returns a function that returns value, or fails the test with err.
func must[T any](value T, err error) func(*testing.T) T {
	return func(t *testing.T) T {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
		return value
	}
}

func (c *cluster) pod(t *testing.T, name string) *pod {
	t.Helper()
	i := slices.IndexFunc(c.pods, func(p *pod) bool { return p.name == name })
	if i < 0 {
		t.Fatalf("there is no pod %s", name)
	}
	return c.pods[i]
}

// apply merges the manifests into the StatefulSet, as kubectl apply does. Such a merge keeps fields
// that the manifests don't name, so apply checks that nothing of a patch is left.
func (c *cluster) apply(ctx context.Context, t *testing.T) {
	t.Helper()
	want := load(t, c.folder).members
	applied, live := must(json.Marshal(want))(t), must(json.Marshal(c.members))(t)
	schema := must(strategicpatch.NewPatchMetaFromStruct(want))(t)
	c.patch(ctx, t, must(strategicpatch.CreateThreeWayMergePatch(applied, applied, live, schema, true))(t))
	if !reflect.DeepEqual(c.members, want) {
		t.Fatalf("kubectl apply leaves\n%s", must(yaml.Marshal(c.members))(t))
	}
}

// patch changes the StatefulSet, and starts and stops pods for a new number of replicas. It refuses
// to change the template of running pods, because a rolling update waits for ready members.
func (c *cluster) patch(ctx context.Context, t *testing.T, patch []byte) {
	t.Helper()
	var changed appsv1.StatefulSet
	merged := must(strategicpatch.StrategicMergePatch(must(json.Marshal(c.members))(t), patch, changed))(t)
	if err := yaml.UnmarshalStrict(merged, &changed); err != nil {
		t.Fatal(err)
	}
	before, after := int(*c.members.Spec.Replicas), int(*changed.Spec.Replicas)
	if before > 0 && !reflect.DeepEqual(changed.Spec.Template, c.members.Spec.Template) {
		t.Fatal("the command begins a rolling update")
	}
	c.members = changed
	for i, p := range c.pods {
		if i >= after {
			p.stop()
		} else if i >= before {
			c.start(ctx, t, p)
		}
	}
}

// exec does what kubectl exec does with these arguments. On a terminal, it types the cluster's id.
func (c *cluster) exec(ctx context.Context, t *testing.T, args []string) {
	t.Helper()
	end := slices.Index(args, "--")
	flags, p, command := args[:end-1], c.pod(t, args[end-1]), args[end+1:]
	if !p.runs() {
		t.Fatalf("%s doesn't run", p.name)
	}
	var input []byte
	if i := slices.Index(command, "<"); i >= 0 {
		if slices.Equal(flags, []string{"-i"}) {
			input = must(os.ReadFile(c.path(command[i+1])))(t)
		}
		command = command[:i]
	} else if slices.Equal(flags, []string{"-it"}) {
		input = []byte(c.id + "\n")
	}
	file := ""
	if i := slices.Index(command, ">"); i >= 0 {
		command, file = command[:i], command[i+1]
	}
	for i, arg := range command {
		command[i] = p.own.Replace(c.local.Replace(arg))
	}
	if output := c.run(ctx, t, p.env, input, command); file != "" {
		c.write(t, file, output)
	}
}

// run runs metasrv or metactl once, and returns its standard output.
func (c *cluster) run(ctx context.Context, t *testing.T, env []string, input []byte, command []string) string {
	t.Helper()
	var stdout, stderr strings.Builder
	cmd := exec.CommandContext(ctx, filepath.Join(c.bin, command[0]), command[1:]...)
	cmd.Dir, cmd.Env = c.root, env
	cmd.Stdin, cmd.Stdout, cmd.Stderr = bytes.NewReader(input), &stdout, &stderr
	if err := cmd.Run(); err != nil {
		t.Fatalf("%s: %v\n%s%s", strings.Join(command, " "), err, &stdout, &stderr)
	}
	return stdout.String()
}
