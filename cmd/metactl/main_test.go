package main

import (
	"bytes"
	"context"
	"flag"
	"fmt"
	"io"
	"net"
	"os"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/rogpeppe/go-internal/testscript"
	"go.uber.org/goleak"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/client/clienttest"
	"github.com/metasrv/metasrv/cmd/metactl/internal/ctl"
	"github.com/metasrv/metasrv/cmd/metactl/internal/ctltest"
	"github.com/metasrv/metasrv/cmd/metactl/internal/failure"
)

var update = flag.Bool("update", false, "write the transcripts under testdata, docs/metactl.md and docs/problems.md anew")

func TestMain(m *testing.M) {
	flag.Parse()
	goleak.VerifyTestMain(m)
}

// TestTranscripts runs the transcripts in testdata/script. They can use these commands:
//
//	real-member     starts a real member with one datanode, and sets METACTL_ENDPOINTS
//	create NAME     creates a table on the real member
//	upgrade-node    lets the datanode of the real member alter its tables
//	new-program ID  starts a datanode that supports the data versions 1 and 2
//	hold NAME…      takes locks on the real member
//	cluster STATE   starts three fake members, and sets METACTL_ENDPOINTS to their addresses
//	lose m2         ends a member, whose port then refuses connections
//	terminal TEXT   runs the next metactl on a terminal, and types TEXT
//	meanwhile ARGS… runs another metactl before TEXT is typed
//	metactl ARGS…   runs the command, and writes the exit code of a failure to stderr
//	dropped NAME…   fails unless exactly these things were dropped
//
// STATE is a state of fakeCluster, such as healthy. Addresses of members are shown as
// 127.0.0.1:10001 and so on. If COLUMNS is set, the output goes to a terminal of that width.
func TestTranscripts(t *testing.T) {
	t.Parallel()
	testscript.Run(t, testscript.Params{
		Dir:                 "testdata/script",
		UpdateScripts:       *update,
		RequireExplicitExec: true,
		RequireUniqueNames:  true,
		Setup: func(env *testscript.Env) error {
			env.Values[scriptEnvKey{}] = &scriptEnv{t: t}
			env.Defer(func() { env.Values[scriptEnvKey{}].(*scriptEnv).stop() })
			env.Setenv("METACTL_ENDPOINTS", "127.0.0.1:1") // the tests must not call a member at the default address
			return nil
		},
		Cmds: map[string]func(*testscript.TestScript, bool, []string){
			"cluster":   scriptCommand((*scriptEnv).start),
			"lose":      scriptCommand((*scriptEnv).stopMember),
			"terminal":  scriptCommand((*scriptEnv).typed),
			"meanwhile": scriptCommand((*scriptEnv).addMeanwhile),
			"metactl":   scriptCommand((*scriptEnv).metactl),
			"dropped":   scriptCommand((*scriptEnv).dropped),

			"real-member":  scriptCommand((*scriptEnv).startRealMember),
			"create":       scriptCommand((*scriptEnv).create),
			"upgrade-node": scriptCommand((*scriptEnv).upgradeNode),
			"new-program":  scriptCommand((*scriptEnv).startNewProgram),
			"hold":         scriptCommand((*scriptEnv).hold),
		},
	})
}

// noVariables is the getenv of an empty environment.
func noVariables(string) string { return "" }

type scriptEnvKey struct{}

// scriptEnv is the state of one transcript, with its cluster.
type scriptEnv struct {
	t         *testing.T
	cluster   *fakeCluster
	input     *string
	meanwhile []io.Reader
	// client and node are set if the transcript has a real member.
	client *client.Client
	node   *clienttest.Datanode
}

func scriptCommand(f func(*scriptEnv, *testscript.TestScript, bool, []string)) func(*testscript.TestScript, bool, []string) {
	return func(ts *testscript.TestScript, neg bool, args []string) {
		f(ts.Value(scriptEnvKey{}).(*scriptEnv), ts, neg, args)
	}
}

func (s *scriptEnv) start(ts *testscript.TestScript, _ bool, args []string) {
	s.stop()
	s.cluster = startCluster(s.t, args[0])
	ts.Setenv("METACTL_ENDPOINTS", s.cluster.endpoints())
}

func (s *scriptEnv) stopMember(ts *testscript.TestScript, _ bool, args []string) {
	for _, id := range args {
		for _, m := range s.cluster.members {
			if m.pb().Id == id {
				m.stop()
			}
		}
	}
}

func (s *scriptEnv) typed(_ *testscript.TestScript, _ bool, args []string) {
	s.input = &args[0]
}

// onRead is an empty reader with a side effect.
type onRead func()

func (f onRead) Read([]byte) (int, error) {
	f()
	return 0, io.EOF
}

func (s *scriptEnv) addMeanwhile(ts *testscript.TestScript, _ bool, args []string) {
	s.meanwhile = append(s.meanwhile, onRead(func() { s.metactl(ts, false, args) }))
}

func (s *scriptEnv) dropped(ts *testscript.TestScript, neg bool, args []string) {
	got := strings.Join(s.cluster.dropped, " ")
	if want := strings.Join(args, " "); got != want {
		ts.Fatalf("dropped %q, want %q", got, want)
	}
}

func (s *scriptEnv) stop() {
	if s.cluster != nil {
		s.cluster.stop()
	}
	s.cluster = nil
}

func (s *scriptEnv) metactl(ts *testscript.TestScript, neg bool, args []string) {
	var out, errOut bytes.Buffer
	st := ctl.Streams{In: strings.NewReader(""), Out: &out, Err: &errOut}
	if s.input != nil {
		st.In, st.Interactive = io.MultiReader(append(s.meanwhile, strings.NewReader(*s.input+"\n"))...), true
		s.input, s.meanwhile = nil, nil
	}
	if width, err := strconv.Atoi(ts.Getenv("COLUMNS")); err == nil {
		st.TerminalSize = func() (int, int, bool) { return width, 25, true }
	}
	env := ctltest.NewEnv(st)
	if s.cluster == nil && s.client == nil {
		env.Timeout = ctl.DefaultTimeout // the help shows it
	}
	code := run(context.Background(), env, args, ts.Getenv)
	fmt.Fprint(ts.Stdout(), hideCheckTimes(s.hideAddresses(out.String())))
	fmt.Fprint(ts.Stderr(), s.hideAddresses(errOut.String()))
	if code != 0 {
		fmt.Fprintf(ts.Stderr(), "[exit %d]\n", code)
	}
	if neg != (code != 0) {
		ts.Fatalf("exit code %d: %s", code, errOut.String())
	}
}

// hideCheckTimes replaces the start times of health problems, which may be the current time.
func hideCheckTimes(text string) string {
	return regexp.MustCompile(`("sinceMs": )"\d+"(,\s+"description")`).ReplaceAllString(text, `$1"TIME"$2`)
}

// hideAddresses replaces the ports of the members by fixed ports of the same width, so that tables
// stay aligned.
func (s *scriptEnv) hideAddresses(text string) string {
	if s.cluster == nil {
		return text
	}
	for i, m := range s.cluster.members {
		_, port, _ := net.SplitHostPort(m.addr)
		fixed := fmt.Sprintf("127.0.0.1:%0*d", len(port), 10001+i)
		text = strings.ReplaceAll(text, m.addr, fixed)
	}
	return text
}

// A member that accepts the connection but never responds must not delay the command beyond its
// timeout. The member may hang before or after it has received a call.
func TestHungMember(t *testing.T) {
	t.Parallel()
	const timeout = 200 * time.Millisecond
	c := startCluster(t, "healthy", grpc.ChainUnaryInterceptor(
		func(ctx context.Context, _ any, call *grpc.UnaryServerInfo, _ grpc.UnaryHandler) (any, error) {
			if end, limited := ctx.Deadline(); !limited || time.Until(end) > max(timeout, ctl.DefaultProbeTimeout) {
				t.Errorf("%s may wait until %v", call.FullMethod, end)
				return nil, status.Error(codes.Internal, "the call may wait too long")
			}
			<-ctx.Done()
			return nil, status.FromContextError(ctx.Err()).Err()
		}))
	t.Cleanup(c.stop)
	for when, endpoint := range map[string]string{"before a call": listenOnly(t).Addr().String(), "in a call": c.members[0].addr} {
		for _, command := range []string{"status", "node list", "table drop cpu --yes"} {
			t.Run(when+" of "+command, func(t *testing.T) {
				t.Parallel()
				var errOut bytes.Buffer
				code := run(t.Context(), ctl.NewEnv(ctl.Streams{In: strings.NewReader(""), Out: io.Discard, Err: &errOut}),
					append(strings.Fields(command), "--timeout", timeout.String(), "--endpoints", endpoint), os.Getenv)
				if code != failure.ExitFailed || !strings.Contains(errOut.String(), "no response in time") {
					t.Errorf("exit code %d, says %q", code, errOut.String())
				}
			})
		}
	}
}

// If the variable with the endpoints is misspelt, metactl would silently ask another cluster. If
// another variable is, the members refuse metactl.
func TestMisspeltVariables(t *testing.T) {
	for _, test := range []struct {
		environ []string
		want    string
	}{
		{[]string{"METASRV_ENDPOINT=10.0.0.1:3002"}, "metactl: warning: METASRV_ENDPOINT has no effect; did you mean METASRV_ENDPOINTS?\n"},
		{[]string{"METACTL_ENDPOINT=10.0.0.1:3002"}, "metactl: warning: METACTL_ENDPOINT has no effect; did you mean METACTL_ENDPOINTS?\n"},
		{[]string{"METASRV_ENDPOINT=10.0.0.1:3002", "METACTL_ENDPOINTS=10.0.0.2:3002"}, ""},
		{[]string{"METACTL_TOKENFILE=/t", "METACTL_ENDPOINTS=10.0.0.2:3002"},
			"metactl: warning: METACTL_TOKENFILE has no effect; did you mean METACTL_TOKEN_FILE?\n"},
		{[]string{"METACTL_CA_CERT=/ca"}, "metactl: warning: METACTL_CA_CERT has no effect; did you mean METACTL_CACERT?\n"},
		{[]string{"METASRV_DATA_DIR=/d", "METASRV_SERVICE_HOST=10.0.0.1"}, ""},
	} {
		var errOut bytes.Buffer
		env := ctltest.NewEnv(ctl.Streams{Out: io.Discard, Err: &errOut})
		env.Environ = test.environ
		getenv := func(name string) string {
			for _, v := range test.environ {
				if value, is := strings.CutPrefix(v, name+"="); is {
					return value
				}
			}
			return ""
		}
		if code := run(t.Context(), env, []string{"version"}, getenv); code != 0 || errOut.String() != test.want {
			t.Errorf("%v: exit code %d, says %q, want %q", test.environ, code, errOut.String(), test.want)
		}
	}
}
